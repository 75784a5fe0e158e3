/** Implements the `quorate endpoint` subcommands: `status`, `health` and `hashkv`. */
import type { Command } from "commander";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { formatDuration } from "../../shared/arguments/duration.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import type { HashKVResponse, StatusResponse } from "../../shared/wire/gen/etcdserverpb/maintenance_pb.ts";
import type { Endpoint } from "../client/endpoints.ts";
import { addClientOptions, withClient } from "../client-options.ts";
import { callError, oneLine } from "../failure.ts";
import { headerJson, type JsonObject, withoutEmpty } from "../format/json.ts";
import { hexId, plainRows, table } from "../format/table.ts";
import { wholeNumber } from "../parse-arguments.ts";
import { getRequest } from "../requests.ts";
import type { Terminal } from "../terminal.ts";
import {
  type ClusterOption,
  collectResponses,
  failIfAny,
  queryEachEndpoint,
  resolveEndpoints,
} from "./each-endpoint.ts";
import { setHelp } from "./help.ts";

export function addEndpoint(program: Command, terminal: Terminal): void {
  const endpoint = program.command("endpoint");
  setHelp(endpoint, "Check the status, health and data hash of individual members.", [
    "quorate endpoint status --cluster -w table",
  ]);
  addStatus(endpoint, terminal);
  addHealth(endpoint, terminal);
  addHashKv(endpoint, terminal);
}

function addStatus(endpoint: Command, terminal: Terminal): void {
  const command = endpoint
    .command("status")
    .summary("print each endpoint's version, size and log position")
    .option("--cluster", "query all cluster members")
    .option("--show-engine", "also print the consensus engine, as the last column");
  setHelp(command, "Print each endpoint's version, database size, leader status and log position.", [
    "quorate endpoint status --cluster -w table",
    "quorate endpoint status --show-engine",
  ]);
  addClientOptions(command).action(async (options: ClusterOption & { readonly showEngine?: boolean }) => {
    const withEngine = options.showEngine === true;
    // etcd and PostgreSQL report no engine.
    const engineOf = ({ engine }: StatusResponse): { Engine?: string } =>
      withEngine ? { Engine: engine || "unknown" } : {};
    await withClient(terminal, command, async (context) => {
      const { status } = await import("../../shared/wire/methods.ts");
      const endpoints = await resolveEndpoints(context, options);
      const { responses, failed } = collectResponses(
        await queryEachEndpoint(context, endpoints, (client) => client.call(status, { withEngine })),
        context,
      );
      const rows = responses.map(({ endpoint: target, response }) => [
        ...statusRow(target, response),
        ...Object.values(engineOf(response)),
      ]);
      context.print({
        plain: () => plainRows(rows, ", "),
        table: () =>
          table(
            [
              "ENDPOINT",
              "ID",
              "VERSION",
              "DB SIZE",
              "LEADER",
              "LEARNER",
              "TERM",
              "INDEX",
              "APPLIED INDEX",
              "ERRORS",
              ...(withEngine ? ["ENGINE"] : []),
            ],
            rows,
          ),
        json: () =>
          responses.map(({ endpoint: target, response }) => ({
            Endpoint: target.text,
            Status: statusJson(response),
            ...engineOf(response),
          })),
      });
      failIfAny(failed, endpoints.length);
    });
  });
}

function statusRow(endpoint: Endpoint, status: StatusResponse): string[] {
  const id = status.header?.memberId ?? 0n;
  return [
    endpoint.text,
    hexId(id),
    status.version,
    formatSize(Number(status.dbSize)),
    String(status.leader === id && id !== 0n),
    String(status.isLearner),
    String(status.raftTerm),
    String(status.raftIndex),
    String(status.raftAppliedIndex),
    status.errors.join(" "),
  ];
}

function statusJson(status: StatusResponse): JsonObject {
  return {
    header: headerJson(status.header),
    ...withoutEmpty({
      version: status.version,
      dbSize: status.dbSize,
      leader: status.leader,
      raftIndex: status.raftIndex,
      raftTerm: status.raftTerm,
      raftAppliedIndex: status.raftAppliedIndex,
      errors: status.errors,
      dbSizeInUse: status.dbSizeInUse,
      isLearner: status.isLearner,
      storageVersion: status.storageVersion,
      dbSizeQuota: status.dbSizeQuota,
    }),
  };
}

/** Formats a size in decimal units, with one decimal place below 10: `20 kB`, `1.5 GB`. */
export function formatSize(bytes: number): string {
  const units = ["B", "kB", "MB", "GB", "TB"];
  let value = bytes;
  let unit = 0;
  while (value >= 999.5 && unit < units.length - 1) {
    value /= 1000;
    unit++;
  }
  return `${value < 10 && unit > 0 ? Number(value.toFixed(1)) : Math.round(value)} ${units[unit]}`;
}

function addHealth(endpoint: Command, terminal: Terminal): void {
  const command = endpoint
    .command("health")
    .summary("check that each endpoint can serve linearizable reads")
    .option("--cluster", "query all cluster members");
  setHelp(command, "Check each endpoint with a linearizable read. Exits with code 1 if any read fails.", [
    "quorate endpoint health --cluster",
  ]);
  addClientOptions(command).action(async (options: ClusterOption) => {
    await withClient(terminal, command, async (context) => {
      const { range } = await import("../../shared/wire/methods.ts");
      const request = getRequest(byteStringOfText("health"), undefined, { keysOnly: true });
      const results = await queryEachEndpoint(context, await resolveEndpoints(context, options), (client) =>
        client.call(range, request),
      );
      const rows = results.map(({ endpoint: target, tookMs, response }) => ({
        endpoint: target.text,
        health: !(response instanceof QuorateError),
        took: formatDuration(tookMs),
        error: response instanceof QuorateError ? oneLine(response) : "",
      }));
      context.print({
        plain: () =>
          plainRows(
            rows.map(({ endpoint: address, health, took, error }) => [
              address,
              health
                ? `is healthy: successfully committed proposal: took = ${took}`
                : `is unhealthy: failed to commit proposal: ${error}`,
            ]),
            " ",
          ),
        table: () =>
          table(
            ["ENDPOINT", "HEALTH", "TOOK", "ERROR"],
            rows.map(({ endpoint: address, health, took, error }) => [address, String(health), took, error]),
          ),
        json: () => rows.map(({ error, ...row }) => ({ ...row, error: error === "" ? undefined : error })),
      });
      const unhealthy = rows.filter(({ health }) => !health).length;
      if (unhealthy > 0)
        throw callError(`unhealthy cluster: ${unhealthy} of ${rows.length} endpoints`, GrpcStatus.unavailable);
    });
  });
}

function addHashKv(endpoint: Command, terminal: Terminal): void {
  const command = endpoint
    .command("hashkv")
    .summary("print a hash of each endpoint's key history")
    .option("--cluster", "query all cluster members")
    .option("--rev <revision>", "hash up to this revision (default: latest)", wholeNumber(0));
  setHelp(
    command,
    "Print a hash of each endpoint's keys and their history, to check that members have the same data.",
    ["quorate endpoint hashkv --cluster -w table"],
  );
  addClientOptions(command).action(async (options: ClusterOption & { readonly rev?: number }) => {
    await withClient(terminal, command, async (context) => {
      const { hashKv } = await import("../../shared/wire/methods.ts");
      const endpoints = await resolveEndpoints(context, options);
      const revision = BigInt(options.rev ?? 0);
      const { responses, failed } = collectResponses(
        await queryEachEndpoint(context, endpoints, (client) => client.call(hashKv, { revision })),
        context,
      );
      context.print({
        plain: () => responses.map(({ endpoint: target, response }) => `${target.text}, ${response.hash}\n`).join(""),
        table: () =>
          table(
            ["ENDPOINT", "HASH", "REVISION", "COMPACTED"],
            responses.map(({ endpoint: target, response }) => [
              target.text,
              String(response.hash),
              String(response.hashRevision),
              String(response.compactRevision),
            ]),
          ),
        json: () =>
          responses.map(({ endpoint: target, response }) => ({ Endpoint: target.text, HashKV: hashJson(response) })),
      });
      failIfAny(failed, endpoints.length);
    });
  });
}

function hashJson(hash: HashKVResponse): JsonObject {
  return {
    header: headerJson(hash.header),
    ...withoutEmpty({ hash: hash.hash, compact_revision: hash.compactRevision, hash_revision: hash.hashRevision }),
  };
}
