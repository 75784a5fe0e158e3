/** Puts a defect into the text of a source file. */
import type { Mutant } from "./mutant.ts";

/** The files of a defect, each once. */
export function filesOf(mutant: Mutant): string[] {
  return [...new Set(mutant.patches.map(({ file }) => file))];
}

/**
 * The text of `file` with all patches of the defect that are for it, in their order.
 * @throws Error naming defect, file and text, if a text does not stand there exactly once: the file has changed since.
 */
export function applyPatches(mutant: Mutant, file: string, source: string): string {
  let patched = source;
  for (const patch of mutant.patches) {
    if (patch.file !== file) continue;
    const occurrences = patched.split(patch.text).length - 1;
    if (patch.text === "" || occurrences !== 1) {
      throw new Error(
        `mutant ${mutant.name} does not match ${file}: this text must occur once, but occurs ${occurrences} times; ` +
          `update the mutant to match the file:\n${patch.text}`,
      );
    }
    // As a function: a replacement may contain "$".
    patched = patched.replace(patch.text, () => patch.replacement);
  }
  if (patched === source)
    throw new Error(`mutant ${mutant.name} changes nothing in ${file}: use a different replacement`);
  return patched;
}
