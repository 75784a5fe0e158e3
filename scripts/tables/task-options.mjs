// The tables of task options. The names and defaults come from the options' interfaces and their doc comments.
import { code, table } from "./markdown.mjs";
import { read } from "./sources.mjs";

const OPTIONS = "src/work/tasks/store/options/options.ts";
const WORKER = "src/work/tasks/worker/task-worker.ts";

const MEANINGS = {
  attempts: "[Attempts in all](tasks.md#retry-with-backoff)",
  retry: "[Backoff](tasks.md#retry-with-backoff)",
  onShutdown: "[Requeue or finish](details.md#shutdown)",
  whenEnded: "[Followers](followers.md)",
  steps: "[Step defaults](../workflows/details.md#defaults-for-a-types-steps)",
  runMs: "[Timeout per attempt](tasks.md#timeouts)",
  deadlineMs: "[Overall timeout](../workflows/lifecycle.md#deadlines)",
  errors: "[Error classes](../workflows/steps.md#stored-errors)",
  startMs: "Timeout for the first heartbeat",
  heartbeatMs: "[Timeout between heartbeats](tasks.md#timeouts)",
  perKey: "[Tenant limits](limits.md#limits-for-each-key)",
  perType: "[Shared limits](limits.md#limits-for-a-whole-type)",
  keepMs: "[Retention](#how-long-a-task-is-kept)",
  keepMsByState: "[Retention by state](tasks.md#retention-by-state)",
  keepLatest: "[Retention by count](tasks.md#retention-by-state)",
  maxLength: "[Backlog limit](limits.md#limit-the-backlog)",
  codec: "[Encoding](../data/codecs.md#codecs)",
  messages: "[Message schemas](../workflows/messages.md#schemas)",
  schema: "[Input validation](tasks.md#input-validation)",
  id: "[Deduplication](tasks.md#deduplication)",
  priority: "[0 (first) to 9](tasks.md#delays-and-priorities)",
  delayMs: "[Delay](tasks.md#delays-and-priorities)",
  runAt: "[Start date](tasks.md#delays-and-priorities)",
  queueMs: "Fails a task that waits this long for a worker, after any delay",
  affinity: "Routes equal values to one worker, while it has capacity",
  key: "[Tenant](limits.md#limits-for-each-key)",
  labels: "[Labels](labels.md)",
  after: "[Dependencies](tasks.md#dependencies)",
  join: "[Whether they must succeed](tasks.md#dependencies)",
  debounce: "[Debouncing](tasks.md#debouncing)",
  unique: "[Unique key](tasks.md#unique-tasks)",
  concurrency: "Tasks at once",
  replace: "[Hot reload](workers.md#hot-reload)",
  sharedStarts: "[Faster single attempts](details.md#a-single-attempt)",
  eagerStart: "[Skips the queue](details.md#eager-start)",
  sharedLimit: "[Process-wide limit](workers.md#limiting-a-whole-process)",
};

/**
 * Returns an interface's own fields. A default is the rest of the sentence after "; default" in the field's doc comment.
 * @returns {{ name: string, fallback: string }[]}
 */
export function optionsOf(source, name) {
  const [, body] = new RegExp(`^export interface ${name}\\b[^{]*\\{\n(.*?)^\\}`, "ms").exec(source) ?? [];
  if (body === undefined) throw new Error(`there is no interface ${name}: correct scripts/tables/task-options.mjs`);
  return Array.from(body.matchAll(/(.*?)^ {2}readonly (\w+)\??:/gms), ([, before, name]) => {
    const comment = before.replace(/\s*\n\s*\*(?!\/)/g, "").replace(/\s+/g, " ");
    const [, fallback] = /; default:? (.*?)\. /.exec(comment) ?? [];
    if (fallback === undefined && /\bdefault\b/i.test(comment))
      throw new Error(`end a sentence in the doc comment of ${name} with "; default: VALUE."`);
    return { name, fallback: fallback?.replace(/^no (limit|timeout)$/, "none") ?? "none" };
  });
}

function optionTable(file, ...interfaces) {
  const options = interfaces.flatMap((name) => optionsOf(read(file), name));
  const rows = options.map(({ name, fallback }) => {
    if (!(name in MEANINGS)) throw new Error(`say in scripts/tables/task-options.mjs what ${name} means`);
    return [code(name), fallback, MEANINGS[name]];
  });
  return table(["Option", "Default", "Meaning"], rows);
}

export function taskOptionTables() {
  return new Map([
    ["Options of `define()` and `type()`", optionTable(OPTIONS, "TaskOptions", "ValidatedTaskOptions")],
    ["Options of `submit()`", optionTable(OPTIONS, "SubmitOptions")],
    ["Options of `start()` and `work()`", optionTable(WORKER, "TaskWorkerOptions")],
  ]);
}
