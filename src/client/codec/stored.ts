/**
 * The type of a value after `serialize.ts` has stored it. The cases follow `kindOf` in `shared/arguments/survey.ts`.
 * Every type here is exported from the package, because an application's declarations may have to name it.
 */

/**
 * Declares to the compiler the classes that keep their type when they are stored: those of the client option `classes`, and
 * those that your own codec keeps. Each member has the type of an instance. The declaration holds for the whole program.
 * @example
 * ```ts
 * declare module "quorate" {
 *   interface StoredClasses {
 *     Decimal: Decimal;
 *   }
 * }
 * ```
 */
// biome-ignore lint/suspicious/noEmptyInterface: applications add its members
export interface StoredClasses {}

/**
 * The type of a `T` that was stored and read again. Plain data keeps its own type, as do `any`, `unknown`, dates, bytes and
 * the `StoredClasses`. An instance of another class becomes its `toJSON()`, or else its fields without methods.
 * The compiler cannot tell a getter from a field, or a declared class from another with the same members.
 */
// A union is tested as a whole, so that it keeps its name. Returning `T` also lets an expected type reach a step's function.
export type Stored<T> = IsStoredUnchanged<T> extends true ? T : StoredMember<T>;

/** Part of `Stored`: each member of a union that changes. */
// `infer` hides `T` from the compiler's variance check, so that a `TaskHandle<number>` is still a `TaskHandle<unknown>`.
export type StoredMember<T> = T extends StoredLeaf
  ? T
  : T extends infer Value
    ? IsStoredUnchanged<Value> extends true
      ? Value
      : Value extends { toJSON(key: never): infer Json }
        ? Value extends Date
          ? Date | string // A subclass may write another text, such as one with a time zone.
          : [Value, keyof Error] extends [Error, keyof Value]
            ? Error & (Json extends object ? StoredJson<Value, Json> : unknown)
            : StoredJson<Value, Json>
        : StoredContents<Value>
    : T;

/** Part of `Stored`: the types that keep their type, whatever their members are. `symbol` is here for `PropertyKey`. */
export type StoredLeaf =
  | string
  | number
  | boolean
  | bigint
  | symbol
  | null
  | undefined
  | void
  | ArrayBuffer
  | ArrayBufferView
  // oxlint-disable-next-line typescript/no-redundant-type-constituents -- it is `never` until an application declares a class
  | StoredClasses[keyof StoredClasses];

/** Part of `Stored`: a function or class, which JSON leaves out. */
// biome-ignore lint/complexity/noBannedTypes: it includes classes
export type StoredOmitted = Function;

/** Part of `Stored`: a `T` whose `toJSON()` returns `Json`. The type `object` says nothing, so it stands for the fields. */
export type StoredJson<T, Json> = unknown extends Json
  ? Json
  : Json extends StoredLeaf | Date
    ? Json
    : [object, keyof Json] extends [Json, never]
      ? StoredFields<T>
      : Json extends { toJSON(key: never): unknown }
        ? StoredContents<Json> // The `toJSON` of that method's result is not called.
        : Stored<Json>;

/** Part of `Stored`: a collection without the members of a subclass, or an object's fields. */
export type StoredContents<T> = T extends StoredOmitted
  ? undefined
  : T extends ReadonlyMap<infer Key, infer Value>
    ? T extends Map<Key, Value>
      ? Map<Stored<Key>, Stored<Value>>
      : ReadonlyMap<Stored<Key>, Stored<Value>>
    : T extends ReadonlySet<infer Member>
      ? T extends Set<Member>
        ? Set<Stored<Member>>
        : ReadonlySet<Stored<Member>>
      : T extends readonly (infer Element)[]
        ? // A mapped array is expanded at once, which never ends for a recursive type. Only a tuple needs one.
          [Element[] extends T ? false : true, keyof T] extends [true, keyof unknown[] | `${number}`]
          ? { [Index in keyof T]: Stored<T[Index]> }
          : T extends unknown[]
            ? Stored<Element>[]
            : readonly Stored<Element>[]
        : StoredFields<T>;

/** Part of `Stored`: the public fields of an object, without its methods. */
export type StoredFields<T> = {
  [Key in keyof T as 0 extends 1 & T[Key]
    ? Key
    : [T[Key]] extends [undefined]
      ? Key
      : [T[Key]] extends [StoredOmitted | symbol | undefined]
        ? never
        : Key]: Stored<T[Key]>;
};

/**
 * Part of `Stored`: whether no level of a `T` changes. The limit of 24 levels ends the search in a recursive type.
 * Unlike a test of assignability, it also finds a class below several levels of one generic type.
 */
export type IsStoredUnchanged<T, Levels extends readonly 0[] = []> = [T] extends [infer Parts]
  ? [Parts] extends [never]
    ? true
    : [Extract<Parts, StoredOmitted>] extends [never]
      ? Levels["length"] extends 24
        ? true
        : IsStoredUnchanged<StoredParts<Parts>, [...Levels, 0]>
      : false
  : never;

/** Part of `Stored`: the union of the types directly inside a `T`, or `StoredOmitted` if `T` itself changes. */
export type StoredParts<T> = T extends StoredLeaf
  ? never
  : T extends Date
    ? StoredPartsIf<T, keyof Date | StoredBrandKey, never>
    : T extends StoredOmitted | { toJSON(key: never): unknown }
      ? StoredOmitted
      : T extends readonly (infer Element)[]
        ? StoredPartsIf<
            T,
            keyof unknown[] | `${number}` | StoredBrandKey,
            // In a tuple, `any` absorbs the other elements.
            unknown extends Element
              ? { [Index in keyof T]: unknown extends T[Index] ? never : T[Index] }[number]
              : Element
          >
        : T extends ReadonlyMap<infer Key, infer Value>
          ? StoredPartsIf<T, keyof Map<Key, Value>, Key> | StoredPartsIf<T, keyof Map<Key, Value>, Value>
          : T extends ReadonlySet<infer Member>
            ? StoredPartsIf<T, keyof Set<Member>, Member>
            : T extends object
              ? { [Key in keyof T]: T[Key] } extends T // It lacks private members.
                ? {
                    // `any` would absorb the other parts, and as an index signature also the other keys.
                    [Key in keyof T as unknown extends T[Key] ? never : Key]-?: [T[Key], symbol] extends [
                      symbol,
                      T[Key],
                    ]
                      ? StoredOmitted
                      : T[Key];
                  } extends infer Fields
                  ? Fields[keyof Fields]
                  : never
                : StoredOmitted
              : never;

/** Part of `Stored`: the keys that brand a date or an array, and do not exist at run time. */
export type StoredBrandKey = symbol | `_${string}`;

/** Part of `Stored`: the `Part` of a built-in type, unless `T` adds members to its `Keys`. `any` would absorb other parts. */
export type StoredPartsIf<T, Keys, Part> = keyof T extends Keys ? (unknown extends Part ? never : Part) : StoredOmitted;
