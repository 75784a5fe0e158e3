/**
 * Returns the member list that operators and joining members see: the applied members, plus those whose addition is in
 * the log but not applied yet.
 *
 * A new voter must be able to join before its addition is applied. A membership change takes effect as soon as it is
 * appended, so the cluster may need the new voter to establish that the change is committed. In a cluster growing from
 * one voter to two, the commit itself needs the new voter. With four voters whose leader has just crashed, the two that
 * hold the entry cannot elect a leader without the new voter. If the entry is lost instead, the new member is not part
 * of any configuration and its vote is not counted.
 */
import type { Engine, Entry } from "../consensus/engine.ts";
import type { Member, MemberRegistry } from "../state-machine/members.ts";
import { recoveredMembers } from "./recovered-members.ts";

export function expectedMembers(
  applied: MemberRegistry,
  engine: Pick<Engine, "status" | "entryAt">,
): readonly Member[] {
  const { status } = engine;
  const pending: Entry[] = [];
  for (let index = status.applied + 1; index <= status.lastIndex; index++) {
    const entry = engine.entryAt(index);
    if (entry !== null) pending.push(entry);
  }
  return recoveredMembers(applied, pending);
}
