/** Tells an incident from a state that passes by itself, such as an election or a handover. */
import type { Check, Finding } from "../src/dashboard/routes/attention.ts";

/** Polling pauses in a hidden tab, so two samples can be far apart and show unrelated events. */
const MIN_SAMPLES = 3;

/**
 * Returns whether the finding has been in every sample for its grace period.
 * @param samples oldest first
 */
export function isIncident(
  check: string,
  { subject, graceMs }: Finding,
  samples: readonly { readonly at: number; readonly value: readonly Check[] }[],
): boolean {
  if (graceMs === undefined) return true;
  let times: number[] = [];
  for (const { at, value } of samples) {
    const sampled = value.find(({ name }) => name === check);
    if (sampled?.findings.some((finding) => finding.subject === subject)) times.push(at);
    else times = [];
  }
  return times.length >= MIN_SAMPLES && Math.max(...times) - Math.min(...times) >= graceMs;
}
