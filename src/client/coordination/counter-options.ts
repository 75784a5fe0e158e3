/**
 * How a counter is stored: in a single key, or in one key per writing client, so that additions do not conflict.
 *
 * A counter can be converted while other clients use it. `quorate counter` never converts it. With a key per writer,
 * `set()`, a 65th writer or a huge number merges the keys, which delays additions briefly, or by 500 ms if the merge is
 * interrupted.
 */
export type CounterLayout = "single" | "per-writer";

/** Options for a counter. */
export interface CounterOptions {
  /**
   * The layout that each update through this object converts the counter to. By default a counter starts as `"single"`,
   * and becomes `"per-writer"` when additions conflict repeatedly.
   * It has no effect on Redis, ZooKeeper and Consul, which have one layout each.
   */
  readonly layout?: CounterLayout;
}

/** Options that never convert, for a tool that cannot know the application's layout. They are recognized by identity. */
export const KEEP_LAYOUT: CounterOptions = Object.freeze({});

/** What an update does to the layout. Only `"automatic"` converts after conflicts. */
export type LayoutChoice = CounterLayout | "automatic" | "keep";

/** Returns the choice of options that name no layout. */
export function defaultChoice(options: CounterOptions | undefined): LayoutChoice {
  return options === KEEP_LAYOUT ? "keep" : "automatic";
}
