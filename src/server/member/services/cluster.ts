/**
 * etcdserverpb.Cluster: who belongs to it. Whether a change is safe is for the leader to judge (`server/replica/`); here it is
 * only seen whether it makes sense as a request.
 */
import type { MessageInitShape } from "@bufbuild/protobuf";
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import {
  MemberAddRequestSchema,
  MemberAddResponseSchema,
  MemberListRequestSchema,
  MemberListResponseSchema,
  MemberPromoteRequestSchema,
  MemberPromoteResponseSchema,
  MemberRemoveRequestSchema,
  MemberRemoveResponseSchema,
  type MemberSchema,
  MemberUpdateRequestSchema,
  MemberUpdateResponseSchema,
} from "../../../shared/wire/gen/etcdserverpb/cluster_pb.ts";
import { socketPathOf } from "../../../shared/wire/urls.ts";
import { encodeCommand } from "../../state-machine/command.ts";
import type { Member } from "../../state-machine/members.ts";
import type { Method } from "../grpc-listener.ts";
import { unaryMethod } from "../messages.ts";
import { execute, linearize, type ServiceContext } from "../service-context.ts";

const MEMBER_LIST = "/etcdserverpb.Cluster/MemberList";

export function clusterMethods({ replica, view, access }: ServiceContext): Method[] {
  // etcd leaves the revision out: membership is not part of the keyspace's history.
  const header = (): ReturnType<typeof view.wireHeader> => view.wireHeader(0);
  return [
    unaryMethod(
      "/etcdserverpb.Cluster/MemberAdd",
      MemberAddRequestSchema,
      MemberAddResponseSchema,
      async ({ peerURLs, isLearner }) => {
        checkUrls(peerURLs);
        const changed = await replica.changeMembership({ type: "add", peerUrls: peerURLs, learner: isLearner });
        return { header: header(), member: wireMember(changed.member), members: changed.members.map(wireMember) };
      },
    ),
    unaryMethod(
      "/etcdserverpb.Cluster/MemberRemove",
      MemberRemoveRequestSchema,
      MemberRemoveResponseSchema,
      async ({ ID }) => {
        const { members } = await replica.changeMembership({ type: "remove", id: ID });
        return { header: header(), members: members.map(wireMember) };
      },
    ),
    unaryMethod(
      "/etcdserverpb.Cluster/MemberUpdate",
      MemberUpdateRequestSchema,
      MemberUpdateResponseSchema,
      async ({ ID, peerURLs }, call) => {
        checkUrls(peerURLs);
        await linearize(replica);
        const members = replica.keyspace.members.list();
        if (!members.some(({ id }) => id === ID)) throw etcdErrors.memberNotFound();
        const taken = members.some(({ id, peerUrls }) => id !== ID && peerUrls.some((url) => peerURLs.includes(url)));
        if (taken) throw etcdErrors.peerUrlExists();
        const command = encodeCommand({ type: "memberUpdate", id: ID, peerUrls: peerURLs });
        await execute(replica, access.callerOf(call).sign(command));
        return { header: header(), members: replica.keyspace.members.list().map(wireMember) };
      },
    ),
    unaryMethod(MEMBER_LIST, MemberListRequestSchema, MemberListResponseSchema, async ({ linearizable }, call) => {
      if (linearizable) await linearize(replica);
      // The first check may have used outdated users.
      access.check(MEMBER_LIST, null, call);
      // Whoever adds a second member is told of it here, before that one runs and the addition can be committed.
      return { header: header(), members: replica.expectedMembers().map(wireMember) };
    }),
    unaryMethod(
      "/etcdserverpb.Cluster/MemberPromote",
      MemberPromoteRequestSchema,
      MemberPromoteResponseSchema,
      async ({ ID }) => {
        const { members } = await replica.changeMembership({ type: "promote", id: ID });
        return { header: header(), members: members.map(wireMember) };
      },
    ),
  ];
}

function wireMember({ id, name, peerUrls, clientUrls, isLearner }: Member): MessageInitShape<typeof MemberSchema> {
  return { ID: id, name, peerURLs: [...peerUrls], clientURLs: [...clientUrls], isLearner };
}

/** At least one, each `http://host:port` without a path. */
function checkUrls(urls: readonly string[]): void {
  if (urls.length === 0 || !urls.every(isMemberUrl)) throw etcdErrors.badMemberUrls();
}

function isMemberUrl(text: string): boolean {
  if (/^unixs?:/.test(text)) return socketPathOf(text) !== "" && !/\p{Cc}/u.test(text);
  if (!/^https?:\/\/(\[[0-9a-fA-F:.]+\]|[^/:@?#]+):\d{1,5}$/.test(text)) return false;
  return URL.canParse(text);
}
