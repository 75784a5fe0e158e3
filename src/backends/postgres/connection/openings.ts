/**
 * Tracks the connections that have not responded yet. A pooler without a free server connection holds the login or the
 * first statement, which looks the same as a slow server. So an overdue connection is not closed: it continues to open
 * as a spare, while its caller takes one that is open.
 */
import type { Clock } from "../../../environment.ts";
import type { Connection } from "./pg.ts";

/** When a spare is reported, and when it is given up. */
export const SPARE_WARN_MS = 5_000;
const SPARE_TIMEOUT_MS = 30_000;

interface Opening<Loan> {
  readonly connection: Connection;
  readonly opened: Promise<void>;
  readonly resume: () => void;
  /** Null for a spare. */
  loan: Loan | null;
  isOverdue: boolean;
}

interface Listener {
  onOverdue(): void;
  onSpareDelayed(): void;
  /** @param failure null if it has opened */
  onSpareSettled(connection: Connection, failure: { readonly error: unknown } | null): void;
}

export class Openings<Loan extends { connection: Connection }> {
  readonly #clock: Clock;
  readonly #listener: Listener;
  readonly #all = new Set<Opening<Loan>>();

  constructor(clock: Clock, listener: Listener) {
    this.#clock = clock;
    this.#listener = listener;
  }

  get size(): number {
    return this.#all.size;
  }

  get isOverdue(): boolean {
    for (const { isOverdue } of this.#all) if (isOverdue) return true;
    return false;
  }

  get spare(): Connection | undefined {
    return [...this.#all].find(({ loan }) => loan === null)?.connection;
  }

  /** Resolves when the loan's connection has opened, or `replace` has given it another. */
  wait(loan: Loan, opened: Promise<void>, overdueMs: number): Promise<void> {
    const { promise: replaced, resolve: resume } = Promise.withResolvers<void>();
    const timer = this.#clock.after(overdueMs, () => {
      opening.isOverdue = true;
      this.#listener.onOverdue();
    });
    const settled = opened.finally(() => {
      timer.cancel();
      this.#all.delete(opening);
    });
    const opening: Opening<Loan> = { connection: loan.connection, opened: settled, resume, loan, isOverdue: false };
    this.#all.add(opening);
    return Promise.race([settled, replaced]);
  }

  /** While any connection is overdue, gives each waiting loan the connection that `take` returns for it. */
  replace(take: (loan: Loan) => Connection | undefined): void {
    if (!this.isOverdue) return;
    for (const opening of this.#all) {
      const { loan } = opening;
      const connection = loan === null ? undefined : take(loan);
      if (loan === null || connection === undefined) continue;
      loan.connection = connection;
      opening.loan = null;
      opening.resume();
      void this.#keep(opening);
    }
  }

  async #keep({ connection, opened }: Opening<Loan>): Promise<void> {
    const warning = this.#clock.after(SPARE_WARN_MS, () => this.#listener.onSpareDelayed());
    const timeout = this.#clock.after(SPARE_TIMEOUT_MS, () => connection.destroy());
    const failure = await opened.then(
      () => null,
      (error: unknown) => ({ error }),
    );
    warning.cancel();
    timeout.cancel();
    this.#listener.onSpareSettled(connection, failure);
  }
}
