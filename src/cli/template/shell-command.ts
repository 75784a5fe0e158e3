import { formatDuration } from "../../shared/arguments/duration.ts";
import { ProcessGroup } from "../run-under-lock/process-group.ts";

/** The time between SIGTERM and SIGKILL for a command that has timed out. */
const GRACE_MS = 5_000;

/**
 * Runs a shell command with this process's standard streams. On timeout, terminates its whole process group.
 * @returns the reason for the failure, or null if the exit code was 0
 */
export async function runShell(
  line: string,
  { env, timeoutMs }: { readonly env: Readonly<Record<string, string | undefined>>; readonly timeoutMs: number },
): Promise<string | null> {
  const group = new ProcessGroup(["sh", "-c", line], env);
  await group.started;
  const { promise: timedOut, resolve } = Promise.withResolvers<null>();
  const timer = setTimeout(() => resolve(null), timeoutMs);
  try {
    const code = await Promise.race([group.ended, timedOut]);
    if (code !== null) return code === 0 ? null : `exit code ${code}`;
    group.signal("SIGTERM");
    if (!(await group.waitForExit(GRACE_MS))) group.signal("SIGKILL");
    await group.ended;
    return `timed out after ${formatDuration(timeoutMs)} and was terminated: increase --timeout if it needs longer`;
  } finally {
    clearTimeout(timer);
  }
}

/**
 * Quotes text as a single shell word. Text that needs no quoting is returned unchanged, so that it also works inside
 * the user's own quotes.
 */
export function shellQuote(text: string): string {
  if (/^[\w./-]+$/.test(text)) return text;
  return `'${text.replaceAll("'", `'\\''`)}'`;
}
