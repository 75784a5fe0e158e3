/** What the core needs of a definition and its client. */

export type Method = (entity: object, ...args: unknown[]) => unknown;
export type Methods = Readonly<Record<string, Method>>;

/** The entity type to which a method sends. */
export interface Recipient<Effect> {
  readonly methodNames: readonly string[];
  /** Returns a stamp from this client's clock, which is greater than the last. */
  nextStamp(): number;
  /** @param stamp greater than that of the sender's earlier messages */
  message(method: string, args: readonly unknown[], stamp: number): Effect;
}

/** An `Effect` is a task or message, which the core only collects. The functions throw `INVALID_ARGUMENT` for a bad value. */
export interface Behaviour<Effect> {
  readonly methods: Methods;
  readonly alarms: Methods;
  readonly createdBy: readonly string[] | undefined;
  /** The paths of the fields that `initial()` has. */
  readonly fields: readonly string[];
  /** Returns a new copy of the initial state. */
  initial(subject: string): unknown;
  /** Equal values have equal texts. */
  encode(value: unknown, subject: string, name: string, maxBytes: number): string;
  decode(text: string, subject: string): unknown;
  /** Calls the application's code. It throws if that code has called Quorate or returns a promise. */
  invoke(subject: string, run: () => unknown): unknown;
  task(subject: string, type: unknown, input: unknown, options: unknown): Effect;
  recipient(subject: string, from: string, type: unknown, key: unknown): Recipient<Effect>;
}
