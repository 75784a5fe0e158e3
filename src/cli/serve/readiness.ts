/** Detects readiness as etcd defines it: a quorum is available and has recorded this member's name and client URLs. */
import type { MemberOptions } from "../../server/member/member-options.ts";
import type { Replica } from "../../server/replica/interface.ts";

export type JoiningReplica = Pick<Replica, "memberId" | "keyspace" | "status" | "onStatusChange" | "linearize">;

const RETRY_MS = 100;
const SYNC_POLL_MS = 10;

/** Resolves when the member is ready. Stays pending while there is no quorum. */
export async function waitUntilJoined(
  replica: JoiningReplica,
  { name, advertiseClientUrls }: Pick<MemberOptions, "name" | "advertiseClientUrls">,
): Promise<void> {
  const isPublished = (): boolean => {
    const member = replica.keyspace.members.get(replica.memberId);
    return member?.name === name && member.clientUrls.join() === advertiseClientUrls.join();
  };
  for (;;) {
    if (replica.status().engine.leader !== 0n && isPublished()) {
      // After a restart the local member list can be out of date.
      const error = await new Promise((resolve) => replica.linearize(resolve));
      if (error === null && isPublished()) break;
    }
    await statusChange(replica, RETRY_MS);
  }
  // Committed entries can be applied before this member has synced them to disk. The leader refuses to promote a
  // learner that has not synced them, so wait for the sync.
  const { commit } = replica.status().engine;
  while (replica.status().engine.durableIndex < commit) await statusChange(replica, SYNC_POLL_MS);
}

async function statusChange(replica: JoiningReplica, timeoutMs: number): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  const unsubscribe = replica.onStatusChange(resolve);
  const timer = setTimeout(resolve, timeoutMs).unref();
  await promise;
  unsubscribe();
  clearTimeout(timer);
}
