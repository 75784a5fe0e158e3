/** The stores of `crashes.extended.test.ts`. Each `disturb` injects a fault, and undoes it. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { temporaryDirectory } from "../../../src/server/member/testing/users.ts";
import { CertificateAuthority } from "../../cli/certificates.ts";
import { RunningCommand } from "../../cli/command.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { freePorts } from "../../support/ports.ts";
import { startPostgres } from "../../support/postgres-service.ts";
import { output } from "../../support/programs.ts";
import type { Target } from "./connect.ts";

const PAUSE_MS = 2_500;

export interface StoreUnderTest {
  readonly target: Target;
  disturb(round: number): Promise<void>;
}

/** Returns the grants of the manual's rows for entities, for the type `account`. */
function documentedGrants(): Map<string, string> {
  const page = readFileSync(new URL("../../../docs/cluster/security.md", import.meta.url), "utf8");
  const rows = [...page.matchAll(/^\| Entities[^|]*\|([^|]*)\|([^|]*)\|$/gm)];
  const grants = (column: number, access: string) =>
    rows
      .flatMap((row) => row[column].match(/(?<=`)[a-z][^`]*/g) ?? [])
      .map((prefix) => [prefix.replace(/<\w+>/, "account"), access] as const);
  return new Map([...grants(2, "read"), ...grants(1, "readwrite")]);
}

/** Three members with mTLS. The certificate names a user who has only the documented role. */
export async function secureCluster(t: TestContext): Promise<StoreUnderTest> {
  const members: RunningCommand[] = [];
  t.after(async () => {
    for (const member of members) member.signal("SIGKILL");
    await Promise.all(members.map((member) => member.ended()));
  });
  const [folder, ca] = [temporaryDirectory(t), await CertificateAuthority.create()];
  t.after(() => ca[Symbol.asyncDispose]());
  const [server, app] = [await ca.sign("server"), await ca.sign("app")];
  const urls = (await freePorts(6)).map((port) => `https://127.0.0.1:${port}`);
  const start = async (at: number): Promise<void> => {
    members[at] = new RunningCommand([
      "serve",
      `--name=m${at}`,
      `--data-dir=${join(folder, `m${at}`)}`,
      `--initial-cluster=${[0, 1, 2].map((each) => `m${each}=${urls[each + 3]}`).join(",")}`,
      `--listen-client-urls=${urls[at]}`,
      `--listen-peer-urls=${urls[at + 3]}`,
      "--client-cert-auth",
      ...["--", "--peer-"].flatMap((flag) => [
        `${flag}cert-file=${server.cert}`,
        `${flag}key-file=${server.key}`,
        `${flag}trusted-ca-file=${ca.cacert}`,
      ]),
    ]);
    await members[at].waitForOutput(/is ready for clients/);
  };
  await Promise.all([0, 1, 2].map(start));
  const url = urls.slice(0, 3).join(",");
  const flags = [`--endpoints=${url}`, `--cacert=${ca.cacert}`, `--cert=${app.cert}`, `--key=${app.key}`];
  const etcdctl = (...args: string[]) =>
    output("etcdctl", [...flags, "--dial-timeout=30s", "--command-timeout=30s", ...args]);
  for (const name of ["root", "app"]) {
    await etcdctl("role", "add", name);
    await etcdctl("user", "add", name, "--no-password");
    await etcdctl("user", "grant-role", name, name);
  }
  for (const [prefix, access] of documentedGrants())
    await etcdctl("role", "grant-permission", "app", access, prefix, "--prefix");
  await etcdctl("auth", "enable");
  return {
    target: { url, tls: { ca: ca.cacert, ...app } },
    async disturb(round) {
      const member = members[round % members.length];
      member.signal(round % 2 === 0 ? "SIGKILL" : "SIGSTOP");
      if (round % 2 === 0) return await member.ended().then(() => start(round % members.length));
      await sleep(PAUSE_MS);
      member.signal("SIGCONT");
    },
  };
}

export async function etcdCluster(t: TestContext): Promise<StoreUnderTest> {
  const cluster = await ClusterUnderTest.start({ target: "etcd" });
  t.after(() => cluster.stop());
  return {
    target: { url: cluster.endpoints.join(",") },
    async disturb(round) {
      const leader = await cluster.leader();
      if (round % 2 === 0) await leader.end("SIGKILL").then(() => leader.start());
      else {
        leader.pause();
        await sleep(PAUSE_MS);
        leader.resume();
      }
      await cluster.ready();
    },
  };
}

export async function postgresServer(t: TestContext): Promise<StoreUnderTest> {
  const service = await startPostgres("postgres");
  t.after(() => service.stop());
  return { target: service.address(service.port), disturb: () => service.restart() };
}
