/** Collects the settings of `serve`. Flags override environment variables, which override the config file. */

import { hasKeyText } from "../../shared/arguments/secret-text.ts";
import { clientVariables } from "../client-settings.ts";
import { BOM, markedVariableProblem } from "../marked-variable.ts";
import { closestName } from "./closest-name.ts";
import type { FileEntry } from "./config-file.ts";
import { CONFIG_FILE_FLAG, settingName, variableOf } from "./flags.ts";
import { failFast, type Report } from "./report.ts";

/** The unparsed text of a setting, and its origin. */
export interface Setting {
  readonly text: string;
  /** Where the setting was given, for error messages: `--name`, `QUORATE_NAME`, `quorate.yaml:3: name`. */
  readonly source: string;
  /** Whether the setting came from a YAML config file. */
  readonly inFile?: boolean;
  /** Whether the setting was written for etcd rather than for `quorate serve`. */
  readonly forEtcd?: boolean;
}

/** Settings keyed by flag name, including ignored flags. */
export type Settings = ReadonlyMap<string, Setting>;

export interface SettingSources {
  /** The command-line flags as name and value pairs, including `config-file`. Names have no leading dashes. */
  readonly flags: Iterable<readonly [string, string]>;
  readonly forEtcd?: boolean;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** The entries of the config file, if there is one. */
  readonly file?: readonly FileEntry[];
}

/** Returns the config file's path from `--config-file` or `QUORATE_CONFIG_FILE`, or undefined if neither is set. */
export function configFilePath({ flags, env }: SettingSources): string | undefined {
  // An empty variable counts as not set, as in etcd.
  return new Map(flags).get(CONFIG_FILE_FLAG) || env[variableOf(CONFIG_FILE_FLAG)] || undefined;
}

/** Merges the settings from all sources. Unknown flags and variables are reported as problems. */
export function collectSettings(sources: SettingSources, report: Report = failFast): Settings {
  const { forEtcd = false } = sources;
  const given = new Map<string, Setting>();
  for (const [written, text] of sources.flags) {
    if (written === CONFIG_FILE_FLAG) continue;
    const name = settingName(written);
    if (name !== undefined) setLast(given, name, { text, source: `--${written}`, forEtcd }, report);
    else {
      // The value is shown only if the flag resembles one that takes no secret.
      const meant = closestName(written);
      const isShown = text !== "" && meant !== undefined && !/^discovery|token|key/.test(meant) && !hasKeyText(text);
      report.problem(`--${written}${isShown ? ` ${JSON.stringify(text)}` : ""} is unknown: ${suggestName(written)}`);
    }
  }
  for (const [variable, text] of Object.entries(sources.env)) {
    if (text && ["QUORATE_", "ETCD_"].some((prefix) => variable.startsWith(BOM + prefix)))
      report.problem(markedVariableProblem(variable.slice(BOM.length)));
    if (!variable.startsWith("QUORATE_") || text === undefined || text === "" || isForeign(variable)) continue;
    const name = settingName(nameOf(variable));
    if (name === undefined)
      report.problem(`environment variable ${variable} is unknown: ${suggestName(nameOf(variable))}`);
    else if (!given.has(name)) given.set(name, { text, source: variable });
  }
  return new Map([...fileSettings(sources.file ?? [], `${configFilePath(sources)}:`, forEtcd, report), ...given]);
}

/** Returns the settings from a config file. `prefix` precedes the line number in messages. */
export function fileSettings(
  entries: readonly FileEntry[],
  prefix: string,
  forEtcd: boolean,
  report: Report,
): Settings {
  const settings = new Map<string, Setting>();
  for (const { name: key, value, line, problem } of entries) {
    // Without a space after its colon, the key contains the value, which may be a secret.
    const source = `${prefix}${line}: ${key.replace(/:.+/s, ":…")}`;
    const name = settingName(key);
    const earlier = settings.get(name ?? "");
    if (problem !== undefined) report.problem(`${prefix}${line}: ${problem}`);
    else if (name === undefined) report.problem(`${source} is unknown: ${suggestKey(key)}`);
    else if (earlier !== undefined && earlier.text !== value)
      report.problem(`${source} contradicts ${earlier.source}: remove one of them`);
    else settings.set(name, { text: value, source, inFile: true, forEtcd });
  }
  return settings;
}

function setLast(settings: Map<string, Setting>, name: string, setting: Setting, report: Report): void {
  if (settings.has(name) && settings.get(name)?.text !== setting.text)
    report.notify("warn", `${setting.source} is repeated; the later value replaces the earlier one`);
  settings.set(name, setting);
}

/** Returns a variable's flag name: `QUORATE_LISTEN_CLIENT_URLS` becomes `listen-client-urls`. */
export function nameOf(variable: string): string {
  return variable
    .slice(variable.indexOf("_") + 1)
    .toLowerCase()
    .replaceAll("_", "-");
}

/**
 * Returns true for a variable that is not a setting of `serve`: the config file's path, the variables of client
 * subcommands and of the project's tests, and those that Kubernetes sets in every container if a service is named
 * "quorate".
 */
function isForeign(variable: string): boolean {
  if (variable === variableOf(CONFIG_FILE_FLAG) || clientVariables.includes(variable)) return true;
  if (variable.startsWith("QUORATE_TEST_")) return true;
  return isServiceLink(variable);
}

/**
 * Returns true if the name looks like a service link variable, which Kubernetes sets in every container for each
 * service in the namespace.
 */
export function isServiceLink(variable: string): boolean {
  if (nameOf(variable) === "socket-reuse-port") return false;
  return /_(?:SERVICE_HOST|SERVICE_PORT(?:_.+)?|PORT|PORT_\d+_(?:TCP|UDP|SCTP)(?:_.+)?)$/.test(variable);
}

/**
 * Returns a hint for an unknown setting: the closest known name if there is a similar one, or else a pointer to
 * `--help`.
 */
function suggestName(name: string): string {
  const meant = closestName(name);
  return meant === undefined ? "see quorate serve --help for all settings" : `did you mean ${meant}?`;
}

/** The section `peer-transport-security` adds `peer-` to its keys, which etcd 3.3's sample file has written out. */
function suggestKey(key: string): string {
  const [, inSection] = /^peer-peer-(.+)/.exec(key) ?? [];
  return inSection !== undefined && settingName(`peer-${inSection}`) !== undefined
    ? `in peer-transport-security, write ${inSection}`
    : suggestName(key);
}
