/** Helpers for the fixtures that a release has sealed with `quorate move`. */
import assert from "node:assert/strict";
import { hasCode, type QuorateError } from "../../src/errors.ts";
import { quorate } from "../cli/command.ts";
import { releasesWith } from "./releases.ts";

/** The recorded move went to a directory named `target`. */
const SEALED = /is sealed, because its data has moved to \S+\/target:/;

/** Expects a seal's refusal, with the code and text that programs of earlier releases match. */
export function assertSealed(call: Promise<unknown>, code: string): Promise<void> {
  return assert.rejects(call, (error: QuorateError) => {
    assert.match(error.message, SEALED);
    assert.equal(error.code, code);
    return hasCode(error.cause, "SEALED");
  });
}

export const hasSeals = (release: string): boolean => releasesWith("sealed").includes(release);

export async function unseal(...store: readonly string[]): Promise<void> {
  const { code, stderr } = await quorate(["unseal", ...store, "--command-timeout=60s"]);
  assert.equal(code, 0, stderr);
  assert.match(stderr, /the move to \S+\/target had finished/);
}
