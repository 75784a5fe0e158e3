/**
 * Locates the key file of a folder's private pipe. Windows ignores file modes, and all users can usually read a folder
 * outside the profiles, so the key is kept in the user's profile.
 */
import { createHash } from "node:crypto";
import fs from "node:fs";
import os from "node:os";
import { join } from "node:path";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { hasCode } from "../lock/errors.ts";

/** Whether processes connect through named pipes, because Node has no Unix sockets on this platform. */
export function usesPipes(): boolean {
  return process.platform === "win32";
}

/**
 * Returns the path of the key file, and records this user as the folder's owner if it has none. A copy of the folder has
 * another key file, and no owner.
 * @throws QuorateError DATA_DIR if the folder belongs to another user or is on a network drive
 */
export async function keyFileFor(folder: string): Promise<string> {
  const path = await fs.promises.realpath(folder);
  if (path.startsWith("\\\\")) throw refusal(`${path} is on a network drive: shared: true needs a local directory`);
  const id = createHash("sha256").update(`${os.hostname()} ${path}`.toLowerCase()).digest("hex").slice(0, 32);
  const profile = profileFolder();
  await assertOwner(folder, join(folder, `user-${id}`), profile);
  // Not in AppData, of which the children of a packaged application can have a separate view.
  return join(profile, ".quorate-pipes", id);
}

/** Unlike `os.homedir()`, this does not depend on the environment, which the processes need not share. */
function profileFolder(): string {
  try {
    return os.userInfo().homedir;
  } catch (cause) {
    throw refusal("shared: true needs a user profile: load this account's, or run quorate serve and use connect()", {
      cause,
    });
  }
}

/** Another user finds no key, and would wait for a host in vain. The record only explains that; it protects nothing. */
async function assertOwner(folder: string, record: string, profile: string): Promise<void> {
  const owner = await fs.promises.readFile(record, "utf8").catch((error: unknown) => {
    if (hasCode(error, ["ENOENT"])) return "";
    throw error;
  });
  // A crash can leave the record empty or filled with zeros.
  if (owner === "" || owner.includes("\0")) return fs.promises.writeFile(record, profile);
  if (owner.toLowerCase() === profile.toLowerCase()) return;
  throw refusal(
    `${folder} belongs to the user of ${owner}: run every process that shares it as that user, or stop them all and delete ${record}`,
  );
}

function refusal(message: string, options: ErrorOptions = {}): QuorateError {
  return new QuorateError("DATA_DIR", GrpcStatus.failedPrecondition, message, options);
}
