import { formatDuration } from "../../shared/arguments/duration.ts";
import { ProcessGroup } from "../run-under-lock/process-group.ts";

/** From SIGTERM to SIGKILL for a command that takes too long, ms. */
const GRACE_MS = 5_000;

/**
 * Runs a line of shell, with this process' standard streams, and ends it with all it has started when it takes too long.
 * @returns why it failed; null: it ended with 0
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

/** A word of shell that means exactly this text; one that needs no quotes has none, so that it may stand between others'. */
export function shellQuote(text: string): string {
  if (/^[\w./-]+$/.test(text)) return text;
  return `'${text.replaceAll("'", `'\\''`)}'`;
}
