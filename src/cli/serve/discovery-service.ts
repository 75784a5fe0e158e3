/**
 * Implements etcd's v3 discovery protocol: new members register in another cluster, and the first `size` of them
 * bootstrap the new cluster.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { type ConnectOptions, connect } from "../../api/connect.ts";
import type { Kv } from "../../client/kv/kv.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { DEFAULT_ENGINE, type InitialMember, newCluster } from "../../server/member/bootstrap.ts";
import { joinAdvice } from "../../server/replica/join-advice.ts";
import { readTextFile } from "../../shared/node/text-reader.ts";
import { oneLine, usageError } from "../failure.ts";
import { renewingTls } from "../tls-files.ts";
import { parseInitialCluster } from "./config-cluster.ts";
import type { Notify } from "./report.ts";
import type { SettingReader } from "./setting-reader.ts";

const POLL_MS = 250;
const RETRY_MS = 2_000;
/** The statuses that are retried. Registering is idempotent, so a write with an unknown outcome is retried too. */
const TRANSIENT: readonly GrpcStatus[] = [GrpcStatus.unavailable, GrpcStatus.deadlineExceeded];

/**
 * Registers this member with the discovery service and returns the initial members. Waits without a time limit for the
 * service and for the other members.
 */
export async function membersFromService(
  read: SettingReader,
  self: InitialMember,
  notify: Notify,
): Promise<InitialMember[]> {
  for (;;) {
    try {
      await using q = await connect(read.list("discovery-endpoints"), connectOptions(read));
      return await register(q.kv, read.text("discovery-token"), self, notify);
    } catch (error) {
      const message = `--discovery-endpoints: ${oneLine(error)}`;
      if (!(error instanceof QuorateError && (TRANSIENT.includes(error.status) || error.code === "OUTCOME_UNKNOWN")))
        throw usageError(message);
      notify("warn", `${message}; retrying`);
      await sleep(RETRY_MS);
    }
  }
}

async function register(kv: Kv, token: string, self: InitialMember, notify: Notify): Promise<InitialMember[]> {
  const sizeKey = `/_etcd/registry/${token}/_config/size`;
  const prefix = `/_etcd/registry/${token}/members/`;
  const stored = (await kv.get(sizeKey))?.value;
  const size = Number(stored);
  if (!Number.isInteger(size) || size < 1)
    throw usageError(`the key ${sizeKey} is ${JSON.stringify(stored) ?? "missing"}: set it to the number of members`);
  const ownKey = prefix + newCluster([self], self.name, self.peerUrls, token, DEFAULT_ENGINE).self.id.toString(16);
  const ownValue = self.peerUrls.map((url) => `${self.name}=${url}`).join(",");
  notify("info", `waiting until ${size} members have registered with the discovery service`);
  for (;;) {
    const first = (await Array.fromAsync(kv.range({ prefix })))
      .filter(({ value }) => value.includes("="))
      .sort((a, b) => a.createRevision - b.createRevision)
      .slice(0, size);
    const own = first.find(({ key }) => key === ownKey);
    if (own === undefined && first.length === size)
      throw usageError(
        `all ${size} members have already registered: use a new --discovery-token, or run ${joinAdvice("start this member with the printed variables instead of discovery")}`,
      );
    if (own?.value !== ownValue) await kv.put(ownKey, ownValue);
    else if (first.length < size) await sleep(POLL_MS);
    else {
      const members = parseInitialCluster(prefix, first.map(({ value }) => value).join(","));
      if (members.length === size) return members;
      throw usageError(`members under ${prefix} share a name: give each its own --name`);
    }
  }
}

function connectOptions(read: SettingReader): ConnectOptions {
  const flags = ["discovery-cacert", "discovery-cert", "discovery-key"];
  const files = flags.map((flag) => {
    const { text: path, source } = read.setting(flag);
    const pem = read.has(flag) ? readTextFile(path, { maxBytes: 1024 ** 2 }) : "";
    return pem === "" ? undefined : { source, path, pem };
  });
  const insecureSkipVerify = read.boolean("discovery-insecure-skip-tls-verify");
  const usesTls =
    flags.some((flag) => read.has(flag)) || insecureSkipVerify || !read.boolean("discovery-insecure-transport");
  const login = read.text("discovery-user");
  const [name = "", password = ""] = read.has("discovery-password")
    ? [login, read.text("discovery-password")]
    : login.split(/:(.*)/s);
  return {
    dialTimeoutMs: read.duration("discovery-dial-timeout"),
    timeoutMs: read.duration("discovery-request-timeout"),
    keepaliveTimeMs: read.duration("discovery-keepalive-time"),
    keepaliveTimeoutMs: read.duration("discovery-keepalive-timeout"),
    ...(usesTls ? { tls: { ...renewingTls(files), insecureSkipVerify } } : {}),
    ...(name === "" ? {} : { user: { name, password } }),
  };
}
