/**
 * Takes a data directory's files away from a displaced owner. That process may resume between a check and a write, so
 * each file that it may have open for writing is deleted, or replaced by a copy.
 */
import { randomBytes } from "node:crypto";
import fs from "node:fs";
import { dirname, join } from "node:path";
import { nodeDisk } from "../../../shared/node/disk.ts";
import type { Claim } from "../../../shared/node/lock/claim.ts";
import { DISPLACED_NAME, namesIn, removeEntry } from "../../../shared/node/lock/entries.ts";
import { inUseError } from "../../../shared/node/lock/errors.ts";
import { logName } from "../../persistence/open-storage.ts";
import { sequenceOf } from "../../persistence/segment.ts";
import { tailName } from "../../persistence/tail.ts";

/** The files that can become segments. None holds an acknowledged write. */
const FUTURE_SEGMENT = /^(spare|spare\.new|hasty\.new|recycled-[0-9a-f]+)$/;
const UNFINISHED_COPY = /^lock-copy-[0-9a-f]{16}$/;

/** Does nothing unless an owner was displaced. After an interruption, the next owner starts again. */
export async function detachFiles(claim: Claim): Promise<void> {
  const { directory } = claim;
  const names = await namesIn(directory);
  if (!names.includes(DISPLACED_NAME)) return;
  const log = join(directory, logName);
  for (const name of names) if (UNFINISHED_COPY.test(name)) await removeEntry(join(directory, name));
  for (const name of await namesIn(log)) {
    if (FUTURE_SEGMENT.test(name) || UNFINISHED_COPY.test(name)) await removeEntry(join(log, name));
  }
  // The tail hint goes first, because it must not be ahead of the log.
  if (names.includes(tailName)) await replaceByCopy(join(directory, tailName), claim);
  const newest = (await namesIn(log)).sort().findLast((name) => sequenceOf(name) !== null);
  if (newest !== undefined) await replaceByCopy(join(log, newest), claim);
  await removeEntry(join(directory, DISPLACED_NAME));
}

/** Returns a unique path beside a segment. Every release deletes such a file when it opens the directory. */
export function stagingPathFor(segment: string): string {
  return join(dirname(segment), `recycled-${randomBytes(8).toString("hex")}`);
}

async function replaceByCopy(path: string, claim: Claim): Promise<void> {
  const copy = join(dirname(path), `lock-copy-${randomBytes(8).toString("hex")}`);
  try {
    // `copyFile` also sets permissions, which some file systems refuse.
    await fs.promises.writeFile(copy, await fs.promises.readFile(path), { mode: 0o600 });
    const file = await nodeDisk.open(copy, "write");
    try {
      await file.sync();
    } finally {
      await file.close();
    }
    if ((await claim.state()) === "removed") throw inUseError(claim.directory, "another process");
    await nodeDisk.rename(copy, path);
    await nodeDisk.syncDirectory(dirname(path));
  } finally {
    await removeEntry(copy);
  }
}
