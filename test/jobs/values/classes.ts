/** Registered classes for tests, one for each way in which an instance gives its JSON, and a class with getters. */

export class Money {
  readonly #cents: bigint;

  constructor(cents) {
    this.#cents = BigInt(cents);
  }

  get cents() {
    return this.#cents;
  }

  toJSON() {
    return String(this.#cents);
  }
}

/** Stored as its field. */
export class Box {
  readonly content: unknown;

  constructor(content) {
    this.content = content;
  }

  get isEmpty() {
    return this.content === null;
  }
}

/** Stored as what it wraps, so that its label is on the same value as that one's type or class. */
export class Wrapper {
  readonly inner: unknown;

  constructor(inner) {
    this.inner = inner;
  }
}

/** Not registered. */
export class Payment {
  readonly status: unknown;

  constructor(status) {
    this.status = status;
  }

  get declined(): boolean {
    throw new Error("a getter was called");
  }
}

export const classes = {
  Money: { class: Money, fromJSON: (json) => new Money(json) },
  "Böx 📦": { class: Box, fromJSON: ({ content }) => new Box(content) },
  Wrapper: { class: Wrapper, toJSON: ({ inner }) => inner, fromJSON: (inner) => new Wrapper(inner) },
};
