/**
 * Builds the error that a replay throws for a failed step with `stepErrors: "original"`, where the first run got the
 * original. The copy's class is one that the type declares, or is guessed from the classes that the worker has seen.
 */
import type { ErrorClasses } from "../../../../context/guesses/error-classes.ts";
import type { PlainStep } from "../../state/step-format.ts";
import { type LostPart, type RestoreClass, Reviver } from "../error-reviver.ts";

export function errorOf(
  step: PlainStep,
  classes: ErrorClasses,
  guessesClass: boolean,
  onLostRead: (part: LostPart) => void,
): unknown {
  const { error = { name: "Error", message: "" }, thrown, child } = step;
  if (thrown !== undefined && "value" in thrown) return thrown.value;
  let isBuilt = false;
  const report = (part: LostPart): void => void (isBuilt && onLostRead(part));
  const restoreClass: RestoreClass = (target, stored, path) =>
    classes.restore(stored, target, guessesClass && path === "error");
  // The first run gets the same copy of a child's error.
  const copy = new Reviver(restoreClass, report, child === undefined).error("error", error, thrown ?? {});
  isBuilt = true;
  return copy;
}
