/**
 * Recreates what a failed step threw. The copy reports when the handler reads a part that it has lost, because the handler
 * may then take another branch than it did with the original.
 */

import { typedValue } from "../../../../client/codec/serialize.ts";
import { hasCode } from "../../../../client/context/operation-context.ts";
import { GrpcStatus, QuorateError, shortenedErrors } from "../../../../errors.ts";
import type { ClassRegistry } from "../../../../shared/arguments/classes.ts";
import { isWithheld } from "../../../../shared/arguments/error-filters.ts";
import { CLASSES } from "../../format/steps/error-lineage.ts";
import type { ErrorCopy, ObjectCopy, ValueCopy } from "../../format/steps/step-format.ts";
import type { TaskError } from "../../format/task/task-error.ts";

/** What a handler has read, such as `error.response.config`. With `className`, it is the class of that object. */
export interface LostPart {
  readonly path: string;
  readonly className?: string | undefined;
  /** Whether the original is known to have had it. */
  readonly isCertain: boolean;
  /** Set if the handler has got `undefined` for a value, and not while the error printed itself. */
  readonly isAbsent?: boolean;
  /** What a method or getter of its class has thrown. */
  readonly thrown?: unknown;
  /** The missing property, if the copy does not know it by name. */
  readonly key?: string | symbol | undefined;
}

const CHILD_STATUS: Readonly<Record<string, GrpcStatus | undefined>> = {
  TASK_FAILED: GrpcStatus.aborted,
  TASK_CANCELLED: GrpcStatus.cancelled,
  TASK_UNKNOWN: GrpcStatus.notFound,
};

const INSPECT = Symbol.for("nodejs.util.inspect.custom");
/** The methods that print an error, with what they return if the class's own throw on a copy. */
const PRINTERS = new Map<PropertyKey, (error: object) => unknown>([
  ["toJSON", (error) => ({ ...error })],
  ["toString", (error) => Error.prototype.toString.call(error)],
  [INSPECT, (error) => error],
]);
/** The runtime and Quorate look for these on any error. */
const PROBED = new Set<PropertyKey>([
  "then",
  "toJSON",
  "code",
  "cause",
  "errors",
  Symbol.toPrimitive,
  Symbol.toStringTag,
  Symbol.iterator,
]);

/**
 * Gives a copy the class of the application that it should have, if any. Returns whether that is its own, and no ancestor.
 * @param original what it is a copy of, in the run that has thrown that
 */
export type RestoreClass = (error: Error, copy: Partial<ErrorCopy>, original: unknown) => boolean;

export class Reviver {
  readonly #restoreClass: RestoreClass;
  readonly #report: (part: LostPart) => void;
  readonly #hasOriginal: boolean;
  readonly #classes: ClassRegistry;
  #isPrinting = false;

  constructor(
    restoreClass: RestoreClass,
    report: (part: LostPart) => void,
    hasOriginal: boolean,
    classes: ClassRegistry,
  ) {
    this.#classes = classes;
    this.#restoreClass = restoreClass;
    this.#report = report;
    this.#hasOriginal = hasOriginal;
  }

  /** @throws QuorateError `CLASS_NOT_REGISTERED` */
  error(
    path: string,
    { message, cause, errors, ...texts }: TaskError,
    copy: Partial<ErrorCopy>,
    original?: unknown,
  ): Error {
    const { className = texts.name, properties = {}, subclasses = [], details } = copy;
    const error = construct(className, subclasses, message, texts);
    for (const [name, value] of Object.entries(texts)) define(error, name, value, name === "code");
    if (cause !== undefined) define(error, "cause", this.error(`${path}.cause`, cause, {}), false);
    if (errors !== undefined) {
      define(
        error,
        "errors",
        errors.map((inner, at) => this.error(`${path}.errors[${at}]`, inner, {})),
        true,
      );
    }
    for (const [name, value] of Object.entries(properties)) define(error, name, value, true);
    if (details?.lost.includes("errors")) shortenedErrors.set(error, Reflect.get(error, "errors"));
    if (details !== undefined) this.#fill(path, error, details, { cause, errors }, original);
    const base: object = Object.getPrototypeOf(error);
    const isRestored = this.#restoreClass(error, copy, original);
    this.#watchMembers(path, error, base);
    const stableNames = copy.stableNames?.[0] ?? null;
    const hasName = stableNames === null && subclasses[0] === Object.getPrototypeOf(error).constructor.name;
    const lostClass = isRestored || hasName ? undefined : (stableNames?.[0] ?? subclasses[0]);
    inheritGetters(error, details?.lost ?? []);
    // A legacy copy does not record what it leaves out.
    const unnamed = details === undefined ? "any" : details.unnamed;
    if (this.#hasOriginal) this.#watchUnnamed(path, error, unnamed, lostClass, details);
    return error;
  }

  /** @param texts has the stack traces of inner errors; null unless `target` is an error */
  #fill(
    path: string,
    target: object,
    { fields, lost, withInstances = [] }: ObjectCopy,
    texts: Readonly<Record<string, unknown>> | null,
    original: unknown,
  ): void {
    const missing = new Set(lost);
    for (const [name, copy, kind] of [...fields, ...withInstances]) {
      const key = kind === "symbol" ? Symbol.for(name) : name;
      try {
        const value = this.#value(`${path}.${name}`, copy, texts?.[name], partOf(original, key, copy));
        define(target, key, value, kind !== "hidden");
        if (kind !== "symbol") missing.delete(name);
      } catch (error) {
        // `fromJSON` has failed, so the field stays lost.
        if (!hasCode(error, "INVALID_VALUE")) throw error;
      }
    }
    for (const name of missing) {
      // Such as an own `toString`, without which the error could not even be printed.
      if (name in Object.prototype) continue;
      // Every logger reads the message and the cause, which exist in a shortened form.
      const shortened: unknown = name === "errors" ? undefined : Object.getOwnPropertyDescriptor(target, name)?.value;
      if (name === "cause" && shortened !== undefined) this.#watchShortened(`${path}.cause`, shortened as Error);
      const isProbed = texts === null ? name === "then" || name === "toJSON" : name !== "errors" && PROBED.has(name);
      // Serializing the copy must read no lost part. But handlers pass a response's body on, and must learn that it is incomplete.
      const isMissedInBody = isWithheld(name) && /\.(data|body)\b/.test(path) && !path.endsWith(".headers");
      defineGetter(target, name, texts === null && isMissedInBody, () => {
        const isAbsent = shortened === undefined && !this.#isPrinting && !isProbed && !isWithheld(name);
        this.#report({ path: `${path}.${name}`, isCertain: true, isAbsent });
        return shortened;
      });
    }
  }

  #value(path: string, copy: ValueCopy, texts: unknown, original: unknown): unknown {
    switch (copy[0]) {
      case "json":
        return copy[1];
      case "undefined":
        return undefined;
      case "number":
        return Number(copy[1]);
      case "bigint":
        return BigInt(copy[1]);
      case "date":
        return new Date(Number(copy[1]));
      case "instance":
        return typedValue(copy[1], copy[2], { classes: this.#classes, description: `the stored ${path}` });
      case "array":
        return copy[1].map((element, at) =>
          this.#value(`${path}[${at}]`, element, Object(texts)[at], partOf(original, at, element)),
        );
      case "error":
        return this.error(path, { ...Object(texts), name: copy[1].name, message: copy[1].message }, copy[1], original);
      case "headers":
        return this.#headers(path, copy[1]);
      case "object": {
        const object = {};
        this.#fill(path, object, copy[1], null, original);
        // The headers of axios have both properties and this method.
        if (path.endsWith(".headers") && copy[1].unnamed === "any") {
          define(object, "get", (name: string) => Reflect.get(object, name.toLowerCase()), false);
        }
        this.#watchUnnamed(path, object, copy[1].unnamed, undefined);
        return object;
      }
    }
  }

  #headers(path: string, { fields, lost, unnamed }: ObjectCopy): Headers {
    const headers = new Headers(fields.map(([name, [, value]]): [string, string] => [name, String(value)]));
    for (const method of ["get", "has"] as const) {
      const read = headers[method].bind(headers);
      const watched = (name: string): unknown => {
        const [value, isCertain] = [read(name), lost.includes(name.toLowerCase())];
        if (isCertain || (!value && unnamed === "any")) this.#report({ path: `${path}.get("${name}")`, isCertain });
        return value;
      };
      define(headers, method, watched, false);
    }
    return headers;
  }

  /** A cause that was lost has only its texts, so any other property may have had a value. */
  #watchShortened(path: string, cause: Error): void {
    const get = (prototype: object, key: string | symbol, receiver: unknown): unknown => {
      if (typeof key === "string" && !(key in Error.prototype) && !PROBED.has(key))
        this.#report({ path: `${path}.${key}`, isCertain: true, isAbsent: !this.#isPrinting && !isWithheld(key) });
      return Reflect.get(prototype, key, receiver);
    };
    Object.setPrototypeOf(cause, new Proxy(Object.create(Error.prototype), { get }));
  }

  /** A getter or method of the class throws on the copy if it needs a private field. */
  #watchMembers(path: string, error: object, base: object): void {
    const isBase = (at: object | null): boolean =>
      at === null || at === base || Object.prototype.isPrototypeOf.call(at, base);
    for (let at = Object.getPrototypeOf(error); !isBase(at); at = Object.getPrototypeOf(at)) {
      for (const name of [...Object.getOwnPropertyNames(at), INSPECT]) {
        const descriptor = Object.getOwnPropertyDescriptor(at, name) ?? {};
        const kind = "value" in descriptor ? "value" : "get";
        const member: unknown = Reflect.get(descriptor, kind);
        if (typeof member !== "function" || name === "constructor" || Object.hasOwn(error, name)) continue;
        const print = PRINTERS.get(name);
        const watched = (...values: unknown[]): unknown => {
          const wasPrinting = this.#isPrinting;
          this.#isPrinting ||= print !== undefined;
          try {
            return member.apply(error, values);
          } catch (thrown) {
            this.#report({ path: `${path}.${String(name)}`, isCertain: true, ...(!this.#isPrinting && { thrown }) });
            if (print === undefined) throw thrown;
            return print(error);
          } finally {
            this.#isPrinting = wasPrinting;
          }
        };
        Object.defineProperty(error, name, { ...descriptor, enumerable: false, [kind]: watched });
      }
    }
  }

  /** Puts a proxy in the prototype chain, where it sees `instanceof` and the reads of missing properties. */
  #watchUnnamed(
    path: string,
    target: object,
    unnamed: ObjectCopy["unnamed"],
    className: string | undefined,
    { members, inheritsSymbols }: Partial<ObjectCopy> = {},
  ): void {
    if (unnamed === undefined && className === undefined) return;
    const prototype: object = Object.getPrototypeOf(target);
    let isPrinting = false;
    const onClassRead = (key?: string | symbol): void => {
      if (className !== undefined && !isPrinting) this.#report({ path, className, isCertain: false, key });
    };
    const onRead = (key: string | symbol): void => {
      if (key === "constructor") return onClassRead();
      if (key in prototype || PROBED.has(key)) return;
      if (typeof key === "symbol" && inheritsSymbols === false && unnamed === undefined) return;
      if (className !== undefined && (typeof key === "symbol" || members?.includes(key) !== false))
        return onClassRead(key);
      if (unnamed === "any" || typeof key === "symbol")
        this.#report({ path: `${path}.${String(key)}`, isCertain: false, key });
    };
    // Printing an error reads its class, but decides nothing.
    const printable = (): object => {
      isPrinting = false;
      return Object.create(prototype, { ...Object.getOwnPropertyDescriptors(target) });
    };
    const proxy = new Proxy(Object.create(prototype), {
      get: (_, key, receiver) => {
        if (key === INSPECT && !(key in prototype)) {
          isPrinting = true;
          return printable;
        }
        onRead(key);
        return Reflect.get(prototype, key, receiver);
      },
      has: (_, key) => {
        onRead(key);
        return key in prototype;
      },
      getPrototypeOf: () => {
        onClassRead();
        return prototype;
      },
    });
    Object.setPrototypeOf(target, proxy);
  }
}

/** Returns the part of an original from which `copy` was made, if that may be or hold an error. */
function partOf(original: unknown, key: PropertyKey, [kind]: ValueCopy): unknown {
  if (original === undefined || (kind !== "error" && kind !== "array" && kind !== "object")) return undefined;
  try {
    return Reflect.get(Object(original), key);
  } catch {
    // A getter has thrown at its second read. That part then has only a listed class.
    return undefined;
  }
}

function construct(
  className: string,
  subclasses: readonly string[],
  message: string,
  { name, code = "" }: Omit<TaskError, "message">,
): Error {
  if (className === "QuorateError") return new QuorateError(code, CHILD_STATUS[code] ?? GrpcStatus.unknown, message);
  if (className === "AggregateError") return new AggregateError([], message);
  if (subclasses.includes("DOMException")) return new DOMException(message, name);
  return new (CLASSES.get(className) ?? Error)(message);
}

/** Moves the getters of lost parts to a prototype, because some loggers read all own properties of an error. */
function inheritGetters(error: Error, names: readonly string[]): void {
  const getters = Object.entries(Object.getOwnPropertyDescriptors(error)).filter(
    ([name, property]) => names.includes(name) && name !== "message" && "get" in property,
  );
  if (getters.length === 0) return;
  for (const [name] of getters) Reflect.deleteProperty(error, name);
  const base: object = Object.getPrototypeOf(error);
  const prototype: object = Object.create(base, Object.fromEntries(getters));
  // Node reads `errors` when it prints an error.
  if (shortenedErrors.has(error) && !(INSPECT in base)) {
    const printable = (): object =>
      Object.create(base, {
        errors: { value: shortenedErrors.get(error) },
        ...Object.getOwnPropertyDescriptors(error),
      });
    define(prototype, INSPECT, printable, false);
  }
  Object.setPrototypeOf(error, prototype);
}

function define(target: object, key: PropertyKey, value: unknown, enumerable: boolean): void {
  // The base class may have defined it for good.
  Reflect.defineProperty(target, key, { value, enumerable, writable: true, configurable: true });
}

function defineGetter(target: object, name: string, enumerable: boolean, get: () => unknown): void {
  const set = (value: unknown): void => define(target, name, value, true);
  Reflect.defineProperty(target, name, { get, set, enumerable, configurable: true });
}
