/**
 * Detects whether standard input is meant for this command, as in `producer | quorate task submit t`, or belongs to a
 * shell loop, as in `producer | while read id; do quorate task submit t; done`.
 *
 * A pipe cannot be inspected without consuming it, so the check looks at the ancestor processes that have the same
 * standard input. Sharing alone proves nothing: `npx`, `timeout` and shell functions pass on input that is meant for
 * the command. The check needs Linux's /proc, and reports "own" elsewhere.
 */
import { readFileSync, readlinkSync, statSync } from "node:fs";
import { resolve } from "node:path";

export type StdinSharing = "own" | "inherited" | "read by a shell";

const SHELL = /\/(?:(?:ba|da|a|k|mk|z)?sh|ksh93|busybox)(?: \(deleted\))?$/;
const READ_LOOP = /\b(?:while|until)\s[^]{0,100}?\bread\b/;
const MAX_SCRIPT_BYTES = 1024 * 1024;

export function stdinSharing(): StdinSharing {
  const own = link("self", "fd/0");
  let sharing: StdinSharing = "own";
  for (let pid = process.ppid; own !== null && pid > 0; pid = parentOf(pid)) {
    if (link(pid, "fd/0") !== own) break;
    if (SHELL.test(link(pid, "exe") ?? "") && hasRead(pid) && mayReadStdin(pid)) return "read by a shell";
    sharing = "inherited";
  }
  return sharing;
}

/**
 * Whether the process has read any bytes. False for a subshell that was forked to run a function at the end of a
 * pipeline.
 */
function hasRead(pid: number): boolean {
  return !/^rchar: 0$/m.test(contents(pid, `task/${pid}/io`));
}

/**
 * Whether the shell may read standard input: its script or `-c` command has a `while read` or `until read` loop, its
 * script file cannot be read, or it has no script file because it is interactive or reads its script from the pipe.
 */
function mayReadStdin(pid: number): boolean {
  const words = contents(pid, "cmdline").split("\0").slice(1, -1);
  if (words.some((word) => /^-[a-z]*c[a-z]*$/.test(word))) return words.some((word) => READ_LOOP.test(word));
  // Shells keep their script open: bash as descriptor 255, dash from 10 on. The path in `words` may predate a `cd`.
  const operand = words.find((word, at) => !/^[-+]/.test(word) && !/^[-+][a-z]*o$/i.test(words[at - 1] ?? ""));
  if (operand === undefined) return true;
  const paths = [resolve(`/proc/${pid}/cwd`, operand), ...[255, 10].map((fd) => `/proc/${pid}/fd/${fd}`)];
  const script = paths.map(scriptAt).find((text) => text !== null);
  return script === undefined || READ_LOOP.test(script);
}

function scriptAt(path: string): string | null {
  return orNull(() => {
    const stats = statSync(path);
    return stats.isFile() && stats.size <= MAX_SCRIPT_BYTES ? readFileSync(path, "latin1") : null;
  });
}

function parentOf(pid: number): number {
  return Number(/^PPid:\s*(\d+)/m.exec(contents(pid, "status"))?.[1] ?? 0);
}

function link(pid: number | "self", name: string): string | null {
  return orNull(() => readlinkSync(`/proc/${pid}/${name}`));
}

function contents(pid: number, name: string): string {
  return orNull(() => readFileSync(`/proc/${pid}/${name}`, "utf8")) ?? "";
}

/** Returns null if `read` throws, as it does for a process that has exited or belongs to another user. */
function orNull<T>(read: () => T): T | null {
  try {
    return read();
  } catch {
    return null;
  }
}
