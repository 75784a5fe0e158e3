/**
 * What a lease is measured with is bent: the leader's clock is slow, the others' are fast; answers to heartbeats, or
 * acknowledgements too, take long to reach the leader, up to about a lease; then the leader is heard no more while they
 * still come in. A lease counted from their arrival outlives the promises it rests on; a read asked after another was
 * elected is vouched for by none of them.
 */
import { isInCategory } from "../message-parts.ts";
import type { ScenarioContext } from "../scenario-context.ts";

export function delayedHeartbeats(context: ScenarioContext): void {
  const { random, cluster } = context;
  const leader = context.stabilize();
  if (leader === 0n) return;
  const late = random.chance(0.7) ? context.othersThan(leader) : context.someOf(context.othersThan(leader), 0.6);
  const delayMs = random.between(0, 950);
  if (random.chance(0.5)) {
    for (const id of context.ids) {
      cluster.member(id).setRate(1 + (id === leader ? -1 : 1) * context.clockDrift, cluster.time);
    }
  }
  const acknowledgements = random.chance(0.3);
  let deposed = false;
  const isResponse = (type: string): boolean =>
    isInCategory("heartbeatResponse", type) || (acknowledgements && isInCategory("acknowledgement", type));
  cluster.network.extraDelayMs = (from, to, { type }) =>
    to === leader && late.includes(from) && isResponse(type) ? delayMs : 0;
  // Of what follows it hears nothing but such answers.
  cluster.network.filter = (from, to, { type }) => !deposed || (from !== leader && (to !== leader || isResponse(type)));
  context.inSteps(random.between(delayMs, delayMs + 600), 40, () => context.readFromLeaders());
  deposed = true;
  if (random.chance(0.8)) context.reportLinkLost(leader);
  const replaced = (): boolean => cluster.leader !== leader;
  // Sometimes nobody asks anything before there is another, and then at once.
  if (random.chance(0.5)) context.waitFor(replaced, 1_500);
  context.readFromLeaders();
  context.inSteps(random.between(900, 2200), 8, () => {
    const acting = context.actingLeader();
    if (acting !== 0n && acting !== leader && random.chance(0.2)) context.propose(acting, 1);
    if (random.chance(0.3)) context.readFromLeaders();
  });
}
