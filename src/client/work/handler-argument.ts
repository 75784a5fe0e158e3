/**
 * Types that let a handler's argument gain members while programs that were written for fewer members still compile.
 * `test/release/programs/` has those programs.
 */
import type { ExtraContexts } from "./added-members.ts";

/**
 * A `T`, as a handler without annotations receives it. Declaration files need this name; in your own code, write `T`.
 *
 * It can be cast to an application's extension of an older type. The method that takes the handler declares
 * `Use extends string = "call"`. A call gets that default. A mock of the method does not, and may pass any value.
 */
export type HandlerArgument<T, Use extends string = "call"> =
  | T
  // No value is both a `T` and undefined, so that member overlaps with every type, which permits the cast. The inner
  // `NoInfer` keeps the compiler from dropping it, and the outer one keeps it out of spreads.
  | NoInfer<T | (NoInfer<T> & undefined)>
  | ExtraContexts[Use];

/**
 * A handler for a union of task types, queues or groups. It must accept every input, and without an annotation its first
 * parameter has the type `First`. Only declaration files need this name.
 */
// oxlint-disable-next-line typescript/no-explicit-any -- an overload that a union can use cannot mention the input type
export type UnionHandler<Handler, First = any> = Handler & ((this: never, first: First, second: never) => unknown);
