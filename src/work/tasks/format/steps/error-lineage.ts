/** The classes of an error, as a stored copy names them. */
import { QuorateError } from "../../../../errors.ts";
import { NonRetryableError } from "../../../handlers/non-retryable.ts";

/** The classes that every worker has, apart from `QuorateError` and `AggregateError`. */
export const CLASSES: ReadonlyMap<string, new (message: string) => Error> = new Map(
  Object.entries({ NonRetryableError, TypeError, RangeError, SyntaxError, ReferenceError, URIError, EvalError }),
);

const MAX_SUBCLASSES = 8;

export interface Lineage {
  /** The nearest class that every worker has. */
  readonly className: string;
  /** The application's classes between the error and `className`, most derived first. */
  readonly subclasses: readonly { readonly name: string; readonly prototype: object }[];
}

export function lineageOf(error: object): Lineage {
  const classes = [...CLASSES, ["QuorateError", QuorateError], ["AggregateError", AggregateError]] as const;
  const [className = "Error"] = classes.find(([, type]) => error instanceof type) ?? [];
  const subclasses: Lineage["subclasses"][number][] = [];
  for (let at = Object.getPrototypeOf(error); at !== null && !Array.isArray(error); at = Object.getPrototypeOf(at)) {
    const name = String(at.constructor?.name);
    const isBase = name === "Object" || name === className || at === QuorateError.prototype;
    if (isBase || at === NonRetryableError.prototype) break;
    if (subclasses.push({ name, prototype: at }) === MAX_SUBCLASSES) break;
  }
  return { className, subclasses };
}
