/** Creates the parts of a replica that do their work on the leader: lease expiry, membership changes, and calls to both. */

import type { Input } from "../consensus/engine.ts";
import type { Replica } from "./interface.ts";
import { LeaderCalls } from "./leader-calls.ts";
import { Leasing } from "./leasing.ts";
import type { ReplicaOptions } from "./options.ts";
import type { PeerRpc } from "./peer-rpc.ts";
import { Reconfigurations } from "./reconfigurations.ts";

interface Ports {
  readonly rpc: PeerRpc;
  readonly step: (input: Input) => void;
  readonly wake: () => void;
  readonly stopped: () => boolean;
}

export function leaderServices(
  replica: Replica,
  { environment: { clock }, engine, strictReconfigCheck, maxLearners, callTimeoutMs }: ReplicaOptions,
  { rpc, step, wake, stopped }: Ports,
): { readonly leasing: Leasing; readonly reconfigurations: Reconfigurations; readonly calls: LeaderCalls } {
  const { counters } = replica;
  const reconfigurations = new Reconfigurations(step);
  const leasing = new Leasing({
    clock,
    keyspace: () => replica.keyspace,
    leaderEpoch: () => (engine.status.role === "leader" ? engine.status.epoch : 0),
    propose: (command, epoch, done) => replica.propose(command, done, { onlyInEpoch: epoch }),
    linearize: (done) => replica.linearize(done),
    expired: () => {
      counters.leasesExpired++;
    },
  });
  const calls = new LeaderCalls({
    clock,
    counters,
    rpc,
    leasing,
    status: () => engine.status,
    stopped,
    members: () => replica.keyspace.members,
    linearize: (done) => replica.linearize(done),
    reconfigure: (plan, done) => {
      reconfigurations.add(plan, done, clock.now() + callTimeoutMs);
      wake();
    },
    strictReconfigCheck,
    maxLearners,
    timeoutMs: callTimeoutMs,
  });
  return { leasing, reconfigurations, calls };
}
