/** The `watch` subcommand. */
import type { Command } from "commander";
import { stayAlive } from "../../shared/node/hold-process.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import { addClientOptions, withQuorate } from "../client-options.ts";
import { watchJson } from "../format/json.ts";
import { eventPlain, plainDefaults } from "../format/plain.ts";
import { eventTable, table } from "../format/table.ts";
import { followOutages } from "../outages.ts";
import { wholeNumber } from "../parse-arguments.ts";
import { keyRange } from "../requests.ts";
import type { Terminal } from "../terminal.ts";
import { setHelp } from "./help.ts";

interface WatchOptions {
  readonly prefix?: boolean;
  readonly fromKey?: boolean;
  readonly rev?: number;
  readonly prevKv?: boolean;
  readonly progressNotify?: boolean;
}

/** Generous, because a watch that waits for its reader can fall behind a compaction. */
const MAX_BUFFERED_BYTES = 64 * 1024 * 1024;

export function addWatch(program: Command, terminal: Terminal): void {
  const command = program
    .command("watch")
    .argument("<key>", "key, or start of the range")
    .argument("[range_end]", "end of the range (exclusive)")
    .option("--prefix", "match all keys with <key> as a prefix")
    .option("--from-key", "match all keys greater than or equal to <key>, in byte order")
    .option("--rev <revision>", "start at this revision, replaying past events", wholeNumber(1))
    .option("--prev-kv", "also print the previous key-value pair")
    .option("--progress-notify", "print periodic progress notifications with the current revision");
  setHelp(
    command,
    "Print changes to a key or range until Ctrl-C. If a member fails, the watch resumes on another without missing or repeating events.",
    ["quorate watch greeting", "quorate watch config/ --prefix --rev 100 --prev-kv"],
  );
  addClientOptions(command).action(async (key: string, end: string | undefined, options: WatchOptions) => {
    const range = keyRange(byteStringOfText(key), end === undefined ? undefined : byteStringOfText(end), options);
    const request = {
      ...range,
      startRevision: options.rev ?? 0,
      prevKv: options.prevKv === true,
      without: [],
      progress: options.progressNotify === true,
    };
    const watching = withQuorate(terminal, command, {}, async ({ q, hex, print }) => {
      const display = { ...plainDefaults, hex };
      const watch = q.store.watch(request);
      void followOutages(q, (why) => {
        if (why !== null) terminal.err(`watch interrupted, reconnecting: ${why}\n`);
      });
      for await (const batch of watch) {
        const isProgress = batch.events.length === 0;
        print({
          plain: () =>
            isProgress
              ? `progress notify: ${batch.revision}\n`
              : batch.events.map((event) => eventPlain(event, display)).join(""),
          table: () =>
            isProgress ? table(["PROGRESS"], [[String(batch.revision)]]) : eventTable(batch.events, display),
          json: () => watchJson(batch),
        });
        await terminal.drained?.(MAX_BUFFERED_BYTES);
      }
    });
    await stayAlive(watching);
  });
}
