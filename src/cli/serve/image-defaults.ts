/**
 * Handles the flags of the container image's default command, which the user has not written. The image cannot set
 * variables instead, because those would also apply to containers with their own command.
 */
import { variableOf } from "./flags.ts";
import type { Report } from "./report.ts";
import { collectSettings, type SettingSources } from "./sources.ts";

const ADVERTISE = "advertise-client-urls";

/**
 * Lets the variable replace the advertised URLs, and warns of other overridden settings. Applying those would move the
 * listener of a container that works.
 */
export function withImageDefaults(sources: SettingSources, report: Report): SettingSources {
  const flags = [...sources.flags].filter(([name]) => name !== ADVERTISE || !sources.env[variableOf(name)]);
  const own = collectSettings({ ...sources, flags: [] }, { problem: () => undefined, notify: () => undefined });
  for (const [name, text] of flags) {
    const setting = own.get(name);
    if (setting === undefined || setting.text === text) continue;
    report.notify(
      "warn",
      `${setting.source} is ignored: the image's default command has --${name}=${text}; run the container with the command "serve"`,
    );
  }
  return { ...sources, flags };
}
