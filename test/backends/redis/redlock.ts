/** The npm package `redlock` 4, which has no type declarations. */
import { createRequire } from "node:module";
import type { Redis } from "ioredis";

export interface RedlockOptions {
  /** How often to retry acquiring the lock, or -1 to retry forever. */
  readonly retryCount: number;
  readonly retryDelay?: number;
  readonly retryJitter?: number;
}

export const Redlock = createRequire(import.meta.url)("redlock") as new (
  clients: readonly Pick<Redis, "eval">[],
  options: RedlockOptions,
) => { lock(name: string, ttlMs: number): Promise<{ unlock(): Promise<void> }> };
