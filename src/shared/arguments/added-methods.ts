/**
 * Methods that can be called without a check, but that an object of an older type may lack. The compiler adds no
 * `undefined` to an optional member of a mapped type that mentions `void`. This does not work for primitive values.
 */
export type AddedMethods<Methods> = { [Name in keyof Partial<Methods>]: Methods[Name] | (Methods[Name] & void) };
