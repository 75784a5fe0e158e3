/**
 * Stresses leader leases with clock skew and delayed responses. The leader's clock may run slow and the followers'
 * clocks fast. Heartbeat responses, and sometimes acknowledgements, are delayed by up to about one lease duration. Then
 * the leader's outgoing messages are dropped while the delayed responses still arrive.
 *
 * A lease measured from the arrival of a response would outlast the followers' promises not to elect another
 * leader. The delayed responses also must not confirm a read that started after a new leader was elected.
 */
import { isInCategory } from "../message-categories.ts";
import type { ScenarioContext } from "../scenario-context.ts";

export function delayedHeartbeats(context: ScenarioContext): void {
  const { random, cluster } = context;
  const leader = context.stabilize();
  if (leader === 0n) return;
  const delayedMembers = random.bernoulli(0.7)
    ? context.peersOf(leader)
    : context.randomSubset(context.peersOf(leader), 0.6);
  const delayMs = random.between(0, 950);
  if (random.bernoulli(0.5)) {
    for (const id of context.ids) {
      cluster.member(id).setRate(1 + (id === leader ? -1 : 1) * context.clockDrift, cluster.time);
    }
  }
  const delayAcknowledgements = random.bernoulli(0.3);
  let deposed = false;
  const isResponse = (type: string): boolean =>
    isInCategory("heartbeatResponse", type) || (delayAcknowledgements && isInCategory("acknowledgement", type));
  cluster.network.extraDelayMs = (from, to, { type }) =>
    to === leader && delayedMembers.includes(from) && isResponse(type) ? delayMs : 0;
  // Once `deposed` is set, the old leader can send nothing, and receives only the response types that are delayed
  // above.
  cluster.network.filter = (from, to, { type }) => !deposed || (from !== leader && (to !== leader || isResponse(type)));
  context.runInSteps(random.between(delayMs, delayMs + 600), 40, () => context.readFromLeaders());
  deposed = true;
  if (random.bernoulli(0.8)) context.reportLinkLost(leader);
  const isReplaced = (): boolean => cluster.leader !== leader;
  // In half of the runs, send no requests until a new leader is elected, and then read immediately.
  if (random.bernoulli(0.5)) context.waitFor(isReplaced, 1_500);
  context.readFromLeaders();
  context.runInSteps(random.between(900, 2200), 8, () => {
    const currentLeader = context.runningLeader();
    if (currentLeader !== 0n && currentLeader !== leader && random.bernoulli(0.2)) context.propose(currentLeader, 1);
    if (random.bernoulli(0.3)) context.readFromLeaders();
  });
}
