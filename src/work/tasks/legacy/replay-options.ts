/**
 * The marker `w/options`, which a task stores with its first step and keeps until it continues. Its exact bytes
 * identify a history that gets the full check of its path. A history without them gets a weaker check, so they must not change.
 */
import type { ByteString } from "../../../shared/wire/kv.ts";
import { PATHS, type StepData } from "../format/steps/step-format.ts";

export const REPLAY_MARKER: ByteString = '{"stepErrors":"copy","onAmbiguity":"refuse"}';

/** Whether a task has stored steps without that marker, as 0.10 and earlier did by default. See `./unmarked-run.ts`. */
export function isUnmarked(data: StepData): boolean {
  const stored = data.get(PATHS.options);
  if (stored !== undefined) return stored !== REPLAY_MARKER;
  for (const path of data.keys()) if (path.startsWith(PATHS.steps)) return true;
  return false;
}
