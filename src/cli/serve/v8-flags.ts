/**
 * V8's default thresholds avoid compiling code that runs only a few times. A member repeats the same few hundred
 * functions for as long as it lives, and they are several times slower until they are compiled.
 * On Node 26, these flags save about a fifth of the CPU time of a member's first 1,500 puts.
 */
import { setFlagsFromString } from "node:v8";
import { runtime } from "../../shared/node/runtime.ts";

const FLAGS: readonly string[] = [
  "--invocation-count-for-feedback-allocation=2",
  "--no-baseline-batch-compilation",
  "--invocation-count-for-maglev=100",
  "--minimum-invocations-after-ic-update=50",
  // Otherwise a burst of compilations leaves tens of MiB in malloc's heap, which stay resident.
  "--no-maglev-destroy-on-background",
  "--max-maglev-inline-depth=3",
  // Otherwise, once the objects of one large transaction survive a garbage collection, V8 would compile the decoder to
  // allocate in the old generation.
  "--no-allocation-site-pretenuring",
];

/**
 * Lowers V8's compilation thresholds. Call it after startup, so that startup code is not compiled too. The flags are
 * global, so use it only in a process dedicated to the member.
 */
export function compileSooner(): void {
  // Later versions may not know these flags.
  if (runtime() === "Node" && process.versions.node.startsWith("26.")) setFlagsFromString(FLAGS.join(" "));
}
