/**
 * Entry point of the `quorate` command: server subcommands (`serve`, `dev`) and client subcommands (`get`, `put`,
 * `watch`, …).
 *
 * The CLI reads flags, environment variables and files, prints results, and turns every failure into a one-line message
 * and an exit code. It rejects invalid input, naming the value, before anything is started or sent. It must not depend
 * on a member's internals: it either builds a configuration for `server/member/`, or connects to a cluster like any
 * other client.
 *
 * Imported by `bin/quorate`. Importing this module runs the process's command line.
 */

let args: readonly string[] = process.argv.slice(2);
if (args[0]?.startsWith("-")) {
  const { withImpliedServe } = await import("./serve/command-line.ts");
  const { subcommands } = await import("./command-table.ts");
  args = withImpliedServe(
    args,
    subcommands.map(({ name }) => name),
  );
}
// `prepareServerProcess` may replace the process, so it runs before the other imports, which would otherwise be loaded
// twice.
if (args.includes("serve")) await (await import("./serve/launch.ts")).prepareServerProcess();
if (process.pid === 1) (await import("./pid-one.ts")).restoreDefaultSignals();
const { run } = await import("./program.ts");
const { processTerminal } = await import("./terminal.ts");
const { hasRunUserCode } = await import("./user-module.ts");
const { StandardStreams } = await import("./standard-streams.ts");
const { preventExitDeadlock } = await import("./exit-deadlock.ts");
const streams = new StandardStreams();
preventExitDeadlock();

// If the event loop empties while the command is waiting, Node would exit silently with 0.
const reportUnfinished = (): void => {
  streams.write("stderr", "Error: the command cannot finish, because it awaits a promise that nothing will settle\n");
  process.exitCode = 1;
};
const onEmptyLoop = (): void => void process.once("exit", reportUnfinished);
process.once("beforeExit", onEmptyLoop);
// Avoid process.exit(), because output to a pipe may still be buffered.
process.exitCode = await run(args, processTerminal(streams));
process.off("beforeExit", onEmptyLoop).off("exit", reportUnfinished);
// Neither a service's blocked output nor connections that user code has left open may keep the process alive.
if (streams.isService || hasRunUserCode()) {
  await streams.flush();
  process.exit();
}
