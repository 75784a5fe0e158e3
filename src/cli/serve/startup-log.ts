/** Logs a member's effective settings and its readiness at startup. */
import type { Logger } from "../../environment.ts";
import { isTlsUrl } from "../../shared/wire/urls.ts";
import type { ServeConfig } from "./config.ts";
import { flagNamed } from "./flags.ts";

/**
 * Logs the effective settings, in fields named after the flags. The fields are listed explicitly, so that no secret is
 * logged.
 */
export function logSettings(logger: Logger, config: ServeConfig): void {
  const settings = {
    name: config.name,
    "data-dir": config.dataDir,
    "advertise-client-urls": config.advertiseClientUrls,
    "initial-advertise-peer-urls": config.initialAdvertisePeerUrls,
    "heartbeat-interval": `${config.heartbeatMs}ms`,
    "election-timeout": `${config.electionMs ?? flagNamed("election-timeout")?.fallback}ms`,
    "snapshot-count": config.snapshotCount,
    "snapshot-catchup-entries": config.snapshotCatchupEntries,
    "quota-backend-bytes": config.quotaBackendBytes,
    "history-budget-bytes": config.historyBudgetBytes ?? Number(flagNamed("history-budget-bytes")?.fallback),
    "max-request-bytes": config.maxRequestBytes,
    "max-txn-ops": config.maxTxnOps,
  };
  logger.info(settings, "effective settings");
}

/** Logs etcd's readiness messages, which scripts and test containers written for etcd wait for. */
export function logReady(logger: Logger, { listenClientUrls, listenClientHttpUrls = [] }: ServeConfig): void {
  logger.info({}, "ready to serve client requests");
  for (const url of [...listenClientUrls, ...listenClientHttpUrls]) {
    logger.info({ url }, `serving client traffic ${isTlsUrl(url) ? "securely" : "insecurely"}`);
  }
}
