/** A version of Quorate that the application runs on. Only this file reaches past its public API. */
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { join } from "node:path";
import { loadMemoryLibrary, type MemoryLibrary } from "../../../workflows/generated/library.ts";
import { TREE } from "../../deployments/version.ts";
import { readJson } from "../../releases.ts";

export interface Version extends Pick<MemoryLibrary, "core" | "MemoryWorld"> {
  readonly name: string;
  /** As in its package.json. */
  readonly number: string;
  /** Called with the store of each worker before it starts. */
  readonly configure?: (store: object) => void;
}

/** Loads the working tree, or a commit since 0.11. Without short waits, it caches no runs either. */
export async function loadVersion(name: string, { shortWaits = true } = {}): Promise<Version> {
  const { checkout, core, MemoryWorld } = await loadMemoryLibrary(name === TREE ? undefined : name);
  const number = readJson<{ version: string }>(checkout, "package.json").version;
  if (shortWaits) return { name, core, MemoryWorld, number };
  // Its folder differs between versions.
  const paths = globSync("src/**/run-cache.ts", { cwd: checkout });
  assert.equal(paths.length, 1, `${name} must have one run-cache.ts, which turns short waits off`);
  const { limitRunCache, NO_CACHE } = await import(join(checkout, paths[0]));
  const configure = (store: object) => limitRunCache(store, NO_CACHE);
  return { name: `${name} without short waits`, core, MemoryWorld, number, configure };
}
