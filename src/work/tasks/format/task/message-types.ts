/** The types that a task type's option `messages` gives to its messages and requests. */

import type { StandardSchema } from "../../../../client/kv/standard-schema.ts";

/** The option `messages`: a schema for each name. As a type argument, it declares no name. */
export type TaskMessages = Readonly<Record<string, StandardSchema>>;

/**
 * `Typed` if `Messages` lists its names, and `Untyped` if it has an index signature. `Messages` must stay on the left of
 * `extends`: the compiler then treats it as bivariant, so typed and untyped handles are assignable to each other.
 */
type IfListed<Messages, Typed, Untyped> = keyof Messages & "~unlisted" extends never ? Typed : Untyped;

/** A call with a type argument infers no name. Unlike `string`, this type does not absorb the declared names in a union. */
export type AnyName = string & Record<never, never>;

/** Accepts any name, and makes editors complete the declared ones. */
export type MessageName<Messages, Name> = IfListed<
  Messages,
  Name | (Name extends keyof Messages ? never : keyof Messages & string),
  Name
>;

/** The arguments after a message's name. The value is the input of its schema, and is required unless that may be undefined. */
export type MessageArguments<Messages, Name, Rest extends unknown[], Other = unknown> = IfListed<
  Messages,
  string extends Name
    ? [value?: Other, ...Rest]
    : Name extends keyof Messages
      ? ValueArguments<TypesOf<Messages[Name]>["input"], Rest>
      : [value?: Other, ...Rest],
  [value?: Other, ...Rest]
>;

/** What the handler receives: the output of the name's schema, or `Other` if it has none. */
export type MessageValue<Messages, Name, Other> = IfListed<
  Messages,
  string extends Name ? Other : Name extends keyof Messages ? TypesOf<Messages[Name]>["output"] : Other,
  Other
>;

/** Carries `Messages` for inference. It has a method, because a method is bivariant. */
export interface DeclaredMessages<Messages> {
  of(messages: Messages): void;
}

type ValueArguments<Value, Rest extends unknown[]> = undefined extends Value
  ? [value?: Value, ...Rest]
  : [value: Value, ...Rest];

type TypesOf<Schema> =
  NonNullable<Schema> extends StandardSchema<infer In, infer Parsed> ? { input: In; output: Parsed } : never;
