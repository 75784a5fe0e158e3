/** Implements `serve --check`: the checks of a start that need no port, peer or lock. Creates and changes no file. */
import { accessSync, constants, existsSync, statSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { engines } from "../../server/consensus/engines.ts";
import { checkIdentity } from "../../server/member/identify.ts";
import { memoryWarning } from "../../server/member/memory-budget.ts";
import { openTlsContexts } from "../../server/member/tls/contexts.ts";
import { checkPeerName } from "../../server/member/tls/peer-name.ts";
import { cutAtKeyText } from "../../shared/arguments/secret-text.ts";
import { checkedSocketPath } from "../../shared/node/bind.ts";
import { nodeDisk } from "../../shared/node/disk.ts";
import { nullLogger } from "../../shared/node/logger.ts";
import { cgroupMemoryLimit } from "../../shared/node/memory-limit.ts";
import { socketPathOf } from "../../shared/wire/urls.ts";
import { oneLine, usageError } from "../failure.ts";
import type { ServeConfig } from "./config.ts";
import { logFilesOf } from "./log-outputs.ts";

/**
 * Returns the problems of a configuration whose settings are valid.
 * @param isDiscovered whether discovery will provide the initial members
 */
export async function startProblems(
  config: ServeConfig,
  isDiscovered: boolean,
  warn: (message: string) => void,
): Promise<string[]> {
  const logger = { ...nullLogger, warn: (_: unknown, message: string) => warn(cutAtKeyText(message)) };
  const tooLittleMemory = memoryWarning(config, cgroupMemoryLimit());
  if (tooLittleMemory !== null) warn(tooLittleMemory);
  const checks = [
    async () => {
      using _contexts = await openTlsContexts(config, logger, { generatesFiles: false });
      checkPeerName(config, logger);
    },
    async () => {
      await checkIdentity(config, engines, nodeDisk, isDiscovered);
      requireWritable("--data-dir", nearestExisting(resolve(config.dataDir)));
    },
    async () => {
      for (const path of logFilesOf(config)) checkLogFile(path, config.enableLogRotation === true);
    },
    async () => {
      const { listenClientUrls, listenPeerUrls, listenClientHttpUrls = [], listenMetricsUrls = [] } = config;
      for (const url of [...listenClientUrls, ...listenPeerUrls, ...listenClientHttpUrls, ...listenMetricsUrls])
        checkedSocketPath(socketPathOf(url) ?? "");
    },
  ];
  const problems: string[] = [];
  for (const check of checks) await check().catch((error: unknown) => problems.push(cutAtKeyText(oneLine(error))));
  return problems;
}

/** Only a rotating log creates its directory. */
function checkLogFile(path: string, rotates: boolean): void {
  if (statSync(path, { throwIfNoEntry: false })?.isDirectory() === true)
    throw usageError(`--log-outputs: ${path} is a directory: name a file`);
  requireWritable("--log-outputs", rotates || existsSync(path) ? nearestExisting(path) : dirname(path));
}

function requireWritable(flag: string, path: string): void {
  try {
    accessSync(path, constants.W_OK);
  } catch (error) {
    throw usageError(`${flag}: ${oneLine(error)}: choose a writable directory, or run the check as the member's user`);
  }
}

function nearestExisting(path: string): string {
  return existsSync(path) || dirname(path) === path ? path : nearestExisting(dirname(path));
}
