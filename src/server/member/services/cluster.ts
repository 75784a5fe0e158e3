/**
 * etcdserverpb.Cluster: membership management. For an addition, removal or promotion, this service only validates the
 * request, and the leader decides whether the change is safe (`server/replica/`).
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
  // etcd omits the revision, because membership is not part of the keyspace's history.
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
      // Check access again, because the check on arrival may have run before this member applied a change to the users.
      access.check(MEMBER_LIST, null, call);
      // The list includes a pending addition. Adding a second member cannot commit until that member runs, but the
      // caller must already see it.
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

/** Requires at least one URL. Each must be `http(s)://host:port` without a path, or a Unix socket URL. */
function checkUrls(urls: readonly string[]): void {
  if (urls.length === 0 || !urls.every(isMemberUrl)) throw etcdErrors.badMemberUrls();
}

function isMemberUrl(text: string): boolean {
  if (/^unixs?:/.test(text)) return socketPathOf(text) !== "" && !/\p{Cc}/u.test(text);
  if (!/^https?:\/\/(\[[0-9a-fA-F:.]+\]|[^/:@?#]+):\d{1,5}$/.test(text)) return false;
  return URL.canParse(text);
}
