/**
 * Every run of a handler, the first too, gets an error that is made from the stored step, so that all runs take one
 * branch. Reading what only the original had fails the task, or warns if it may be harmless. The one exception is the
 * class, which the run that has the original keeps. `../divergence/lost-reads.ts` checks the replays that lack it.
 */

import { runRefused } from "../../format/ambiguity.ts";
import type { PlainStep, Step } from "../../format/steps/step-format.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { classOf, isCopying, rememberCopy } from "./error-copy.ts";
import { type LostPart, type RestoreClass, Reviver } from "./error-reviver.ts";
import { isZodCopy, restoreZodError } from "./zod-error.ts";

interface Origin {
  readonly original: unknown;
  /** The properties of the copy before the handler got it. */
  readonly properties: PropertyDescriptorMap;
}

export interface CopiedErrorsParts {
  readonly typeContext: Pick<TaskTypeContext, "codec" | "errors">;
  /** Called when the handler reads a lost part, and the run may continue. */
  readonly onLostRead: (step: Step, part: LostPart) => void;
  readonly onError: (error: unknown) => void;
}

export class CopiedErrors {
  readonly #parts: CopiedErrorsParts;
  readonly #origins = new WeakMap<object, Origin>();
  #rethrown: { readonly original: unknown; readonly copy: unknown } | null = null;
  /** After the handler has thrown, only the worker and its listeners read errors. */
  #hasThrown = false;

  constructor(parts: CopiedErrorsParts) {
    this.#parts = parts;
  }

  /** Returns `Step.unlistedClasses` for a call whose child has just failed. */
  unlistedClassesOf(step: Step): Step["unlistedClasses"] {
    const { unlisted } = this.#revive({ ...step, unlistedClasses: undefined });
    return unlisted.some((count) => count > 0) ? unlisted : undefined;
  }

  errorOf(step: Step): unknown {
    return this.#revive(step).error;
  }

  /** Like `errorOf`, in the run in which the step has thrown `original`. */
  replace(step: Step, original: unknown): unknown {
    const copy = this.#revive(step, original).error;
    if (isObject(copy)) this.#origins.set(copy, { original, properties: Object.getOwnPropertyDescriptors(copy) });
    return copy;
  }

  /** Returns what the attempt fails with: the original of a copy, with the properties that the handler has assigned. */
  onThrow(thrown: unknown): unknown {
    this.#hasThrown = true;
    const origin = isObject(thrown) ? this.#origins.get(thrown) : undefined;
    if (origin === undefined) return thrown;
    const { original, properties } = origin;
    const current: PropertyDescriptorMap = Object.getOwnPropertyDescriptors(thrown);
    for (const key of Reflect.ownKeys(current)) {
      const property = current[key] ?? {};
      if (Object.is(property.value, properties[key]?.value)) continue;
      if (!isObject(original) || !Reflect.defineProperty(original, key, property)) return thrown;
    }
    this.#rethrown = { original, copy: thrown };
    return original;
  }

  /** Reverses `onThrow`. */
  asHanded(thrown: unknown): unknown {
    return this.#rethrown !== null && Object.is(this.#rethrown.original, thrown) ? this.#rethrown.copy : thrown;
  }

  #revive(stored: Step, original?: unknown): { readonly error: unknown; readonly unlisted: readonly number[] } {
    const { typeContext } = this.#parts;
    // The handler may change its error before the step is written.
    const step: PlainStep = JSON.parse(JSON.stringify(typeContext.codec.cipher.readStep(stored)));
    const { error: texts = { name: "Error", message: "" }, thrown = {}, thrownCause, child } = step;
    const unlisted: number[] = [];
    if ("value" in thrown) return { error: thrown.value, unlisted };
    const restoreClass: RestoreClass = (error, copy, source) => {
      const { subclasses = [] } = copy;
      const listed = typeContext.errors.match(copy, step.unlistedClasses?.[unlisted.length]);
      const own = subclasses.length === 0 || isZodCopy(copy) ? undefined : classOf(source);
      // `checkWorkflow` throws the errors of its first run again, whose listed classes may since have been created anew.
      const isOwn = own !== undefined && (listed === undefined || inherits(own.prototype, listed.prototype));
      const match = isOwn ? own : listed;
      unlisted.push(match?.at ?? subclasses.length);
      if (isZodCopy(copy)) restoreZodError(error, subclasses[0] ?? "", match?.prototype);
      else if (match !== undefined) Object.setPrototypeOf(error, match.prototype);
      rememberCopy(error, { copy, match });
      return match?.at === 0;
    };
    const { classes } = typeContext.codec;
    let isBuilt = false;
    const report = (part: LostPart): void => {
      if (isBuilt) this.#onLostRead(stored, part);
    };
    const error = new Reviver(restoreClass, report, child === undefined, classes).error(
      "error",
      texts,
      thrown,
      original,
    );
    if (thrownCause !== undefined && texts.cause !== undefined) {
      error.cause =
        "value" in thrownCause
          ? thrownCause.value
          : new Reviver(restoreClass, report, true, classes).error("error.cause", texts.cause, thrownCause);
    }
    isBuilt = true;
    return { error, unlisted };
  }

  #onLostRead(step: Step, part: LostPart): void {
    const { path, isAbsent, key, thrown } = part;
    if (this.#hasThrown || isCopying()) return;
    // The original would not have thrown this, so no `catch` may act on it.
    if (thrown instanceof TypeError && /private (member|method)|must be an instance of class/.test(thrown.message)) {
      const problem = `${path} needs a private field, which the copy of the error of ${JSON.stringify(step.name)} lacks`;
      return this.#parts.onError(runRefused(`${problem}; use a public property, or call it inside the step`));
    }
    if (isAbsent === true) {
      const problem = `the handler has read ${path}, which the copy of the error of ${JSON.stringify(step.name)} lacks`;
      return this.#parts.onError(
        runRefused(`${problem}; read it inside the step, and throw or return it as plain data`),
      );
    }
    if (typeof key === "symbol" && /^(quorate|nodejs|Symbol)\./.test(key.description ?? "")) return;
    this.#parts.onLostRead(step, part);
  }
}

function inherits(prototype: object, ancestor: object): boolean {
  return Object.prototype.isPrototypeOf.call(ancestor, prototype);
}

function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null;
}
