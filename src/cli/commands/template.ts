/** Implements `quorate template`, which renders config files from keys and services. */
import type { Command } from "commander";
import type { Quorate } from "../../api/quorate.ts";
import { stayAlive } from "../../shared/node/hold-process.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import { withFeature } from "../backends/with-feature.ts";
import { addClientOptions } from "../client-options.ts";
import { ExitCode, ExitWith, usageError } from "../failure.ts";
import { table } from "../format/table.ts";
import { followOutages } from "../outages.ts";
import { durationOption } from "../parse-arguments.ts";
import { Interrupt } from "../run-under-lock/interrupt.ts";
import type { ConsulLibrary } from "../template/backend.ts";
import type { Terminal } from "../terminal.ts";
import { setHelp } from "./help.ts";

interface TemplateOptions {
  readonly check?: string;
  readonly exec?: string;
  readonly once?: boolean;
  readonly debounce: number;
  readonly timeout: number;
}

export function addTemplate(program: Command, terminal: Terminal): void {
  const command = program
    .command("template")
    .argument("<template...>", "template and output file: SOURCE DEST, or one or more SOURCE:DEST")
    .option(
      "--check <line>",
      "shell command that validates a new file, with {} for its path; on failure the old file is kept",
    )
    .option("--exec <line>", "shell command to run after files are replaced; retried until it exits with 0")
    .option("--once", "render once and exit, with code 1 on failure")
    .addOption(durationOption("--debounce <duration>", "quiet period after a change before rendering", "100ms"))
    .addOption(durationOption("--timeout <duration>", "timeout for each run of --check and --exec", "30s"));
  setHelp(
    command,
    "Render config files from keys and services, and update them on every change. " +
      "A file is replaced atomically, only if its content differs, and keeps its mode and owner. " +
      "Files are left unchanged while the cluster is unreachable.\n\n" +
      'Templates contain JavaScript between <% and %>, which can call services("name"), key("name"), ' +
      'keys("prefix/") and env("NAME"). <%= … %> prints a value, and -%> removes the following newline. ' +
      "Escape values with identifier(…), quoteNginx(…), quoteHaproxy(…) or JSON.stringify(…).\n\n" +
      "Templates are read at startup. Each is at most 4 MiB of UTF-8. " +
      "Output is UTF-8 with the line endings of the template. Invalid UTF-8 in a template or value is an error.\n\n" +
      "services() skips an instance whose address is not an IP address or host name, or whose ID contains " +
      "a control character. With { resolvable: true } it also skips host names that do not resolve. " +
      "Lookups repeat every 10 s, and resolved names survive a resolver outage.",
    [
      'quorate template nginx.conf.eta /etc/nginx/nginx.conf --check "nginx -t -q -c {}" --exec "nginx -s reload"',
      "quorate template a.eta:/etc/a.conf b.eta:/etc/b.conf --once",
      "quorate template a.eta /etc/a.conf --endpoints consul://127.0.0.1:8500",
    ],
  );
  addClientOptions(command).action(async (args: readonly string[], options: TemplateOptions) => {
    if (process.platform === "win32" && (options.check ?? options.exec) !== undefined) {
      throw usageError("--check and --exec are not supported on Windows, which has no POSIX process groups");
    }
    // Imported on first use, because no other subcommand needs the template engine.
    const { compileOutputs, parsePairs } = await import("../template/arguments.ts");
    const { Renderer } = await import("../template/renderer.ts");
    const outputs = compileOutputs(parsePairs(args));
    terminal.becomeService?.();
    using interrupt = new Interrupt();
    const { signal } = interrupt;
    await withFeature("services")(terminal, command, { signal }, async ({ q: client, print }) => {
      const q = client as Quorate | (typeof client & ConsulLibrary);
      using renderer = new Renderer(q, {
        outputs,
        check: options.check ?? null,
        exec: options.exec ?? null,
        debounceMs: options.debounce,
        timeoutMs: options.timeout,
        env: terminal.env,
        note: (line) => terminal.err(`quorate: ${line}\n`),
        onReplaced: (destination) =>
          print({
            plain: () => byteStringOfText(`${destination} replaced\n`),
            table: () => table(["FILE", "RESULT"], [[destination, "replaced"]]),
            json: () => ({ file: destination, result: "replaced" }),
          }),
      });
      void followOutages(q, (reason) => {
        const status = reason === null ? "is reachable again" : `is unreachable, keeping the current files: ${reason}`;
        terminal.err(`quorate: the cluster ${status}\n`);
      });
      if (options.once !== true) return await stayAlive(renderer.forever(signal));
      if (!(await stayAlive(renderer.once(signal)))) throw new ExitWith(ExitCode.failed);
    });
  });
}
