/** Keeps the rows of one listening connection in the table `interest` up to date, with one statement at a time. */
import type { Clock, Random } from "../../../environment.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import type { Row } from "../connection/pg.ts";
import type { Schema } from "../sql/schema.ts";
import type { Interests, Update } from "./interests.ts";
import { byteaArray } from "./wire.ts";

/** Runs a statement on the listening connection. If that is lost, the registration is closed before it rejects. */
export type ListenerQuery = (text: string, values: readonly unknown[]) => Promise<readonly Row[]>;

export interface RegistrationParts {
  readonly schema: Schema;
  readonly clock: Clock;
  readonly random: Random;
  readonly interests: Interests;
  /** Whether the schema routes, and this client may use that. */
  isAvailable(): boolean;
  /** Called once the connection has a channel of its own. */
  onOpened(): void;
  /** Called once the server has a new interest, which earlier writes have not seen. */
  onRegistered(): void;
  onFailure(error: unknown): void;
}

export class Registration {
  /** Identifies the rows. It is 0 until the first of them are stored. */
  id = 0n;
  /** Whether the name of the channel is hidden from monitoring roles. */
  isSecret = false;
  /** Whether a role that may not write keys could know the name. Null until that is checked. */
  isExposed: boolean | null = null;
  readonly #query: ListenerQuery;
  readonly #parts: RegistrationParts;
  #isSending = false;
  #isClosed = false;

  constructor(query: ListenerQuery, parts: RegistrationParts) {
    this.#query = query;
    this.#parts = parts;
  }

  /** Sends the first interests. The caller must then read the log. */
  async start(): Promise<void> {
    if (this.#parts.isAvailable()) await this.#update();
  }

  /** Sends the interests that are due, together with those that are added in this event-loop iteration. */
  updateSoon(): void {
    const parts = this.#parts;
    if (this.#isClosed || this.#isSending || !parts.isAvailable() || !parts.interests.isDue) return;
    this.#isSending = true;
    const update = async (): Promise<void> => {
      if (await this.#update()) parts.onRegistered();
    };
    parts.clock.soon(() => void outsideTrace(update));
  }

  close(): void {
    this.#isClosed = true;
  }

  /** Returns whether the server has a new interest. */
  async #update(): Promise<boolean> {
    if (this.#isClosed) return false;
    this.#isSending = true;
    try {
      const update = this.#parts.interests.takeUpdate();
      return update.size > 0 && (await this.#send(update));
    } catch (error) {
      if (!this.#isClosed) this.#parts.onFailure(error);
      return false;
    } finally {
      this.#isSending = false;
      this.updateSoon();
    }
  }

  async #send(update: Update): Promise<boolean> {
    const parts = this.#parts;
    const isFirst = this.id === 0n;
    const id = isFirst ? (parts.random.uint64() >> 1n) | 1n : this.id;
    const interests = [...update.values()].flat();
    const columns = (["prefix", "start", "end", "needle"] as const).map((name) =>
      byteaArray(interests.map((interest) => interest[name])),
    );
    const text = `CALL ${parts.schema.id}.set_interests($1, $2, $3, $4, $5, $6, $7, NULL)`;
    const [[isSecret] = []] = await this.#query(text, [id, isFirst, byteaArray([...update.keys()]), ...columns]);
    if (this.#isClosed) return false;
    [this.id, this.isSecret] = [id, isSecret === "t"];
    if (isFirst) parts.onOpened();
    return parts.interests.confirm(update);
  }
}
