/** Names what happens in a run by the handler or step in which it happens, so that two runs can be compared. */

export interface TracedWorker {
  readonly isDead: boolean;
  /** Whether it runs the version in the option `deploy`. */
  readonly isNext: boolean;
  kill(): void;
}

/** One call of a handler or of a step's function. */
export interface Scope {
  readonly label: string;
  readonly kind: "inside" | "outside";
  readonly counts: Map<string, number>;
  /** The idempotency key of a step. */
  readonly key?: string;
  hasThrown?: boolean;
}

export function numbered({ counts }: Scope, label: string): string {
  const count = (counts.get(label) ?? 0) + 1;
  counts.set(label, count);
  return withNumber(label, count);
}

export function withNumber(label: string, count: number): string {
  return count === 1 ? label : `${label} #${count}`;
}
