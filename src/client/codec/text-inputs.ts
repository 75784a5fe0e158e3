/**
 * Finds the classes in an input's type that would arrive as a string or a number, although the handler expects the class.
 * Every type here is exported from the package, because an application's declarations may have to name it.
 */

import type { StoredLeaf, StoredOmitted } from "./stored.ts";

/**
 * A task type's name. It is a `string`, unless the input `In` has a class that arrives as text: the call then does not
 * compile. Generic code is not checked.
 */
// For a type parameter, the mapped type has no known key, which lets the compiler take the first branch.
// The test for `unknown` exempts a type that the compiler could not resolve.
export type NameForInput<In> = {
  [Key in [InputTextClasses<InputMembers<In>>] extends [never]
    ? never
    : [unknown] extends [In]
      ? never
      : "found"]: true;
} extends {
  readonly found?: never;
}
  ? string
  : InputArrivesAsText<InputTextClasses<InputMembers<In>>>;

/**
 * The compiler's error for an input that has a `Class` whose `toJSON()` gives a string or a number. Either type the input as
 * that, or add the class to the client option `classes` and to `StoredClasses`.
 */
export interface InputArrivesAsText<Class> {
  readonly "register it in classes and StoredClasses, or type it as its JSON": Class;
}

/** Part of `NameForInput`: the classes at the first level that has one. The limit of 24 levels ends the search in a recursive type. */
export type InputTextClasses<T, Levels extends readonly 0[] = []> = [T] extends [infer Parts]
  ? [Parts] extends [never]
    ? never
    : [InputTextClass<Parts>] extends [never]
      ? Levels["length"] extends 24
        ? never
        : InputTextClasses<InputParts<Parts>, [...Levels, 0]>
      : InputTextClass<Parts>
  : never;

/** Part of `NameForInput`: the members of a union whose JSON is a string or a number. */
export type InputTextClass<T> = T extends { toJSON(key: never): infer Json }
  ? unknown extends Json
    ? never
    : [Json] extends [string | number | null | undefined]
      ? T
      : never
  : never;

/** Part of `NameForInput`: the members of a union that may change, without those whose JSON the union admits. */
export type InputMembers<T, Union = T> = unknown extends T
  ? never
  : T extends StoredLeaf | StoredOmitted | Date
    ? never
    : T extends { toJSON(key: never): infer Json }
      ? [string extends Union ? never : NonNullable<Json>] extends [Union]
        ? never
        : T
      : T;

/** Part of `NameForInput`: the types directly inside a `T`. The JSON of an instance need not have its fields. */
export type InputParts<T> = T extends { toJSON(key: never): unknown }
  ? never
  : T extends readonly unknown[]
    ? { [Index in keyof T]: InputMembers<T[Index]> }[number]
    : T extends ReadonlyMap<infer Key, infer Value>
      ? InputMembers<Key> | InputMembers<Value>
      : T extends ReadonlySet<infer Member>
        ? InputMembers<Member>
        : // An index signature of `any` would absorb the other keys.
          { [Key in keyof T as unknown extends T[Key] ? never : Key]-?: InputMembers<T[Key]> } extends infer Fields
          ? Fields[keyof Fields]
          : never;
