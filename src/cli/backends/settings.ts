/** Maps the CLI's client options to a backend's options, and rejects unsupported ones with an error that names them. */
import type { Command } from "commander";
import { QuorateError } from "../../errors.ts";
import { loginHint } from "../../shared/arguments/secret-text.ts";
import { backendOf, givenValue, isSwitchEnabled, timeoutOf, tlsOf, userOf, valueOf } from "../client-settings.ts";
import { usageError } from "../failure.ts";
import type { Terminal } from "../terminal.ts";
import type { BackendEntry, BackendSettings } from "./table.ts";

export function backendSettingsOf(
  command: Command,
  terminal: Terminal,
  { title, rejects, passwordAlone }: BackendEntry,
): BackendSettings {
  const reject = (source: string | undefined, remedy: string | undefined): void => {
    if (source !== undefined && remedy !== undefined)
      throw usageError(`${source} is not supported on ${title}: ${remedy}`);
  };
  for (const key of ["cacert", "cert", "key"] as const) reject(givenValue(command, terminal, key)?.source, rejects.tls);
  if (rejects.tls !== undefined && isSwitchEnabled(command, terminal, "insecureSkipTlsVerify"))
    reject("--insecure-skip-tls-verify", rejects.tls);
  const name = givenValue(command, terminal, "user");
  const password = givenValue(command, terminal, "password");
  reject(name?.source, rejects.user);
  reject(password?.source, rejects.password);

  const tls = tlsOf(command, terminal);
  const user =
    passwordAlone === true && name === null && password !== null
      ? { name: "", password: password.text }
      : userOf(command, terminal);
  const timeout = givenValue(command, terminal, "dialTimeout") ?? valueOf(command, terminal, "commandTimeout");
  return { connectTimeoutMs: timeoutOf(timeout), ...(tls && { tls }), ...(user && { user }) };
}

/** Rethrows an error from `connect`, with the library's option names and remedies replaced by the CLI's. */
export function rethrowWithFlags(error: unknown, password = ""): never {
  if (error instanceof QuorateError) {
    error.message = error.message
      .replace(/^connect: /, "")
      .replace(
        /run npm install ([^\s,]*[^\s,.]).*/,
        "run npm install $1, or npm install -g $1 if quorate is installed globally",
      )
      .replace("sessionTtlMs", "--ttl (in ms)")
      .replace("the option `schema`", "--schema")
      .replace(/\btls\.(ca|cert|key)\b/g, (_, name) => (name === "ca" ? "--cacert" : `--${name}`))
      .replace("connectTimeoutMs", "--dial-timeout")
      .replace("tls is set", "--cacert, --cert or --insecure-skip-tls-verify is set");
    if (error.code === "AUTH_FAILED") error.message += loginHint(password);
  }
  throw error;
}

/**
 * Throws a usage error if `--endpoints` names a backend other than Quorate or etcd and one of the named options is set.
 */
export function rejectOnBackends(command: Command, terminal: Terminal, names: readonly string[]): void {
  const backend = backendOf(command, terminal);
  const name = names.find((one) => command.getOptionValue(one) !== undefined);
  const given = command.options.find((option) => option.attributeName() === name);
  if (backend !== null && given !== undefined)
    throw usageError(`${given.long} is not supported on ${backend.title}: it needs a Quorate or etcd cluster`);
}
