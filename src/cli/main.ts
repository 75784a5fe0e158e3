/**
 * The `quorate` command: servers (`serve`, `dev`) and client verbs (`get`, `put`, `watch`, …).
 *
 * For people and scripts: reads flags, environment and files, prints results, and turns every failure into one line and
 * an exit code. It promises that bad input is refused by name before anything is started or sent. It must not know how
 * a member works inside: it makes a configuration and hands it to `server/member/`, or talks to a cluster as any client does.
 *
 * Imported by `bin/quorate`; importing it runs the command line of this process.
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
// Before all the rest is loaded: the process that takes over would load it again.
if (args.includes("serve")) await (await import("./serve/launch.ts")).prepareServerProcess();
const { run } = await import("./program.ts");
const { processTerminal } = await import("./terminal.ts");
const { hasRunUserCode } = await import("./user-module.ts");
// Not process.exit: output to a pipe may still be on its way.
process.exitCode = await run(args, processTerminal());
// Connections or handlers that user code has left open must not keep the process alive.
if (hasRunUserCode()) process.stdout.write("", () => process.stderr.write("", () => process.exit()));
