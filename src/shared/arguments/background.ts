/**
 * The call option of work that no caller waits for, such as a scrape or a poll. Its reads yield to other calls, and its
 * writes keep their order. `checkOptions` and `OperationContext` pass it on.
 */
export const BACKGROUND: unique symbol = Symbol("background");

export interface BackgroundOption {
  readonly [BACKGROUND]?: boolean;
}

export function inBackground<Options extends object>(options: Options): Options {
  return { ...options, [BACKGROUND]: true };
}
