/**
 * Rotates a log file by size, with etcd's settings and file names: `etcd.log` becomes
 * `etcd-2026-01-31T10-00-00.000.log`.
 */
import { close, createReadStream, createWriteStream, fstat, mkdirSync, open, openSync } from "node:fs";
import { readdir, rename, rm, stat } from "node:fs/promises";
import { dirname, join, parse } from "node:path";
import { promisify } from "node:util";
import type { LogTarget } from "./log-writer.ts";

export interface Rotation {
  /** The file size that triggers a rotation, in MiB. */
  readonly maxsize: number;
  /** Days to keep a rotated file, or 0 for no limit. */
  readonly maxage: number;
  /** Rotated files to keep, or 0 for no limit. */
  readonly maxbackups: number;
  readonly localtime: boolean;
  readonly compress: boolean;
}

const DEFAULTS: Rotation = { maxsize: 100, maxage: 0, maxbackups: 0, localtime: false, compress: false };
const DAY_MS = 86_400_000;
const STAMP = /^(\d{4}-\d\d-\d\dT\d\d)-(\d\d)-(\d\d\.\d{3})$/;

/**
 * Returns the settings, or an error message if they are invalid. As in Go, keys are case-insensitive and unknown keys
 * are skipped.
 */
export function parseRotation(json = ""): Rotation | string {
  const flag = "--log-rotation-config-json";
  const malformed = `${flag} ${JSON.stringify(json)} is not a JSON object: use the form ${JSON.stringify(DEFAULTS)}`;
  let given: unknown;
  try {
    given = JSON.parse(json || "{}");
  } catch {
    return malformed;
  }
  if (typeof given !== "object" || Array.isArray(given)) return malformed;
  let rotation = DEFAULTS;
  for (const [key, value] of Object.entries(given ?? {}) as [string, unknown][]) {
    const name = key.toLowerCase() as keyof Rotation;
    if (!Object.hasOwn(DEFAULTS, name) || value === null) continue;
    const isSwitch = typeof DEFAULTS[name] === "boolean";
    if (isSwitch ? typeof value !== "boolean" : !Number.isInteger(value)) {
      return `${flag}: ${key} is ${JSON.stringify(value)}: use ${isSwitch ? "true or false" : "an integer"}`;
    }
    if (Number(value) > 0) rotation = { ...rotation, [name]: value };
  }
  return rotation;
}

export class RotatingFile implements LogTarget {
  readonly #path: string;
  readonly #rotation: Rotation;
  readonly #failed: (error: unknown) => void;
  descriptor: number;
  #rotatedAt = 0;
  /** Resolves when the files rotated so far are compressed and pruned. */
  cleaned: Promise<void>;

  /** @throws if the file cannot be opened. Later errors go to `failed`. */
  constructor(path: string, rotation: Rotation, failed: (error: unknown) => void) {
    this.#path = path;
    this.#rotation = rotation;
    this.#failed = failed;
    mkdirSync(dirname(path), { recursive: true });
    this.descriptor = openSync(path, "a", 0o600);
    this.cleaned = this.#clean().catch(failed);
  }

  /** If rotation fails, the bytes still go to the current file. */
  prepare(bytes: number): Promise<void> {
    return this.#rotateBefore(bytes).catch(this.#failed);
  }

  async #rotateBefore(bytes: number): Promise<void> {
    const { size, mode } = await promisify(fstat)(this.descriptor);
    if (size === 0 || size + bytes <= this.#rotation.maxsize * 1024 ** 2) return;
    this.#rotatedAt = Math.max(this.#now(), this.#rotatedAt + 1);
    const stamp = new Date(this.#rotatedAt).toISOString().slice(0, -1).replaceAll(":", "-");
    const { dir, name, ext } = parse(this.#path);
    if (await exists(this.#path)) await rename(this.#path, join(dir, `${name}-${stamp}${ext}`));
    const previous = this.descriptor;
    this.descriptor = await promisify(open)(this.#path, "a", mode & 0o777);
    await promisify(close)(previous);
    this.cleaned = this.cleaned.then(() => this.#clean()).catch(this.#failed);
  }

  /** Returns the current time in the time zone that the file names use. */
  #now(): number {
    return Date.now() - (this.#rotation.localtime ? new Date().getTimezoneOffset() * 60_000 : 0);
  }

  async #clean(): Promise<void> {
    const { maxage, maxbackups, compress } = this.#rotation;
    const { dir, name, ext } = parse(this.#path);
    // An interrupted compression leaves both the plain and the .gz file. Count them as one.
    const files = new Set((await readdir(dir || ".")).map((file) => file.replace(/\.gz$/, "")));
    let count = 0;
    for (const file of [...files].sort().reverse()) {
      const stamp = file.slice(name.length + 1, file.length - ext.length);
      if (file !== `${name}-${stamp}${ext}` || !STAMP.test(stamp)) continue;
      const path = join(dir, file);
      const ageMs = this.#now() - Date.parse(stamp.replace(STAMP, "$1:$2:$3Z"));
      count++;
      if ((maxbackups > 0 && count > maxbackups) || (maxage > 0 && ageMs > maxage * DAY_MS)) {
        for (const each of [path, `${path}.gz`]) await rm(each, { force: true });
      } else if (compress && (await exists(path))) await gzip(path);
    }
  }
}

async function exists(path: string): Promise<boolean> {
  return (await stat(path).catch(() => null)) !== null;
}

async function gzip(path: string): Promise<void> {
  const { createGzip } = await import("node:zlib");
  const { pipeline } = await import("node:stream/promises");
  const { mode } = await stat(path);
  await pipeline(
    createReadStream(path),
    createGzip(),
    createWriteStream(`${path}.gz`, { mode: mode & 0o777, flush: true }),
  );
  await rm(path);
}
