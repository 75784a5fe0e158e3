/** What is measured: something that takes work and hands it out, behind what all of them can be asked for. */

/** What a message says: of about a hundred bytes as JSON. */
export interface Payload {
  readonly n: number;
  readonly text: string;
}

export const TEXT: string = "x".repeat(80);

/** Puts work in, on a connection of its own. */
export interface Sender {
  send(work: Payload): Promise<void>;
  /** Many in one call. */
  sendAll(payloads: readonly Payload[]): Promise<void>;
  close(): Promise<void>;
}

/** Works, on a connection of its own, until it is closed. */
export interface Worker {
  close(): Promise<void>;
}

export interface Subject {
  readonly name: string;
  sender(queue: string): Promise<Sender>;
  /** @param concurrency so many at once */
  worker(queue: string, concurrency: number, handle: (work: Payload) => Promise<void>): Promise<Worker>;
}
