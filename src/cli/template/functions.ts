/** The functions that templates can call: `services`, `key`, `keys`, `env`, and those in `escape.ts`. */
import { isUtf8 } from "node:buffer";
import { isIP } from "node:net";
import type { Instance, InstanceFilter } from "../../client/discovery/registry/instance.ts";
import { endpointOf, hostOf, isUsableAddress, matchesFilter } from "../../client/discovery/registry/instance.ts";
import { stateFilter } from "../../client/discovery/registry/option-rules.ts";
import { checkOptions, type Spec } from "../../shared/arguments/check.ts";
import { describe } from "../../shared/arguments/describe.ts";
import * as is from "../../shared/arguments/rules.ts";
import { bytesOf, textOf } from "../../shared/wire/byte-string.ts";
import { usageError } from "../failure.ts";
import type { Pair } from "./backend.ts";
import { type TemplateFunctions, toOutputText } from "./compile.ts";
import { identifier, quoteHaproxy, quoteNginx } from "./escape.ts";
import type { Sources } from "./sources.ts";

/** An instance as templates see it. */
export interface TemplateInstance extends Instance {
  /** Address and port: `10.0.0.7:8080`, `[fd00::7]:8080`. */
  readonly endpoint: string;
}

/** A key and its value, decoded as text. */
export interface TemplateKey {
  readonly key: string;
  /** The key without the prefix. */
  readonly name: string;
  readonly value: string;
}

/** The names of all functions that templates can call. */
export const FUNCTION_NAMES: readonly string[] = [
  "services",
  "key",
  "keys",
  "env",
  "identifier",
  "quoteNginx",
  "quoteHaproxy",
];

interface TemplateFilter extends InstanceFilter {
  /** Skips instances whose host name does not resolve on this machine. */
  readonly resolvable?: boolean;
}

const FILTER: Spec<TemplateFilter> = {
  tags: is.listOf(is.text),
  zone: is.text,
  states: stateFilter,
  resolvable: is.boolean,
};

/** Thrown to abort a render that needs data which has not been loaded yet. */
class NotLoadedError extends Error {}

/**
 * @param variables the environment variables
 * @param onSkipped receives a message for each instance that `services` omits because it would break the file
 */
export function createTemplateFunctions(
  sources: Sources,
  variables: Readonly<Record<string, string | undefined>>,
  onSkipped: (line: string) => void,
): TemplateFunctions {
  return {
    identifier: (value: unknown): string => identifier(toOutputText(value)),
    quoteNginx: (value: unknown): string => quoteNginx(toOutputText(value)),
    quoteHaproxy: (value: unknown): string => quoteHaproxy(toOutputText(value)),
    services: (name: unknown, options?: TemplateFilter): readonly TemplateInstance[] => {
      const filter = checkOptions("services", options, FILTER);
      return requireLoaded(sources.instances(requireString("services", name))).flatMap((instance) => {
        if (!matchesFilter(instance, filter)) return [];
        const reason = skipReason(instance, filter, sources);
        if (reason === null) return [{ ...instance, address: hostOf(instance), endpoint: endpointOf(instance) }];
        onSkipped(`instance ${describe(instance.id)} of service ${describe(name)} is skipped: ${reason}`);
        return [];
      });
    },
    key: (name: unknown, defaultValue?: string): string => {
      const key = requireString("key", name);
      const [found] = requireLoaded(sources.key(key)).values();
      if (found !== undefined) return valueText(found);
      if (defaultValue !== undefined) return defaultValue;
      throw usageError(`key ${JSON.stringify(key)} not found: create it, or pass a default, as in key(…, "…")`);
    },
    keys: (name: unknown): readonly TemplateKey[] => {
      const prefix = requireString("keys", name);
      return [...requireLoaded(sources.prefix(prefix)).values()]
        .map((kv) => ({ key: textOf(kv.key), kv }))
        .sort((a, b) => (a.key < b.key ? -1 : 1))
        .map(({ key, kv }) => ({
          key,
          name: key.slice(prefix.length),
          // A binary value is an error only if the template uses it.
          get value(): string {
            return valueText(kv);
          },
        }));
    },
    env: (name: unknown, defaultValue?: string): string => {
      const found = variables[requireString("env", name)] ?? defaultValue;
      if (found !== undefined) return found;
      throw usageError(`environment variable ${String(name)} is not set: set it, or pass a default, as in env(…, "…")`);
    },
  };
}

function skipReason(instance: Instance, { resolvable }: TemplateFilter, sources: Sources): string | null {
  const [id, address] = [instance.id, hostOf(instance)];
  // This also protects templates that print an ID in a comment without `identifier`.
  if (/\p{Cc}/u.test(id)) return "its ID contains a control character; register it with another ID";
  if (!isUsableAddress(address))
    return `its address ${describe(address)} is not an IP address or host name; register it without port or zone index`;
  // While a lookup is pending the rendered text is discarded, so all lookups can start at once.
  if (resolvable === true && isIP(address) === 0 && sources.resolves(address) === false)
    return `its host name ${describe(address)} does not resolve`;
  return null;
}

function valueText({ key, value }: Pair): string {
  if (isUtf8(bytesOf(value))) return textOf(value);
  throw usageError(`the value of key ${describe(textOf(key))} is not valid UTF-8: store it as UTF-8 or base64`);
}

function requireLoaded<T>(state: T | null): T {
  if (state === null) throw new NotLoadedError("not known yet");
  return state;
}

function requireString(functionName: string, name: unknown): string {
  if (typeof name === "string") return name;
  throw usageError(`${functionName}(${String(name)}): the argument must be a string, as in ${functionName}("…")`);
}
