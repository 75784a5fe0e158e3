/**
 * A command that has not succeeded since a file was replaced. An empty file beside that one says so, for the process that comes
 * after this one: it finds nothing new in the text, and would not run the command.
 */
import { access, rm, writeFile } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { targetOf } from "../replace-file.ts";

/** Before the file is replaced: to run the command once too often does no harm. */
export async function owe(destination: string): Promise<void> {
  await writeFile(await noteOf(destination), "");
}

export async function isOwed(destination: string): Promise<boolean> {
  const note = await noteOf(destination);
  return await access(note).then(
    () => true,
    () => false,
  );
}

export async function settle(destination: string): Promise<void> {
  await rm(await noteOf(destination), { force: true });
}

async function noteOf(destination: string): Promise<string> {
  const target = await targetOf(destination);
  return join(dirname(target), `.quorate-${basename(target)}.owed`);
}
