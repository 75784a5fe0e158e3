/** etcdserverpb.Auth: users, roles, and logging in. */
import { randomBytes } from "node:crypto";
import type { DescMessage, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { byteString, bytesOf } from "../../../shared/wire/byte-string.ts";
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import * as wire from "../../../shared/wire/gen/etcdserverpb/auth_pb.ts";
import { Access, type AuthChange, AuthOperation } from "../../state-machine/auth/change.ts";
import { encodeCommand } from "../../state-machine/command.ts";
import type { Caller } from "../access/access.ts";
import { Passwords } from "../access/passwords.ts";
import type { Call, Method } from "../grpc-listener.ts";
import { unaryMethod } from "../messages.ts";
import { execute, linearize, type ServiceContext } from "../service-context.ts";

export function authMethods({ replica, view, access }: ServiceContext): Method[] {
  const passwords = new Passwords();

  /** A method that changes something, and answers with a header alone. */
  const change = <I extends DescMessage, O extends DescMessage>(
    name: string,
    input: I,
    output: O,
    changeOf: (request: MessageShape<I>, call: Call) => AuthChange | Promise<AuthChange>,
  ): Method =>
    unaryMethod(`/etcdserverpb.Auth/${name}`, input, output, async (request, call) => {
      const command = encodeCommand({ type: "auth", change: await changeOf(request, call) });
      const { revision } = await execute(replica, access.callerOf(call).sign(command));
      return headed<O>({ header: view.wireHeader(revision) });
    });

  /** A method that tells what all members agree on. */
  const ask = <I extends DescMessage, O extends DescMessage>(
    name: string,
    input: I,
    output: O,
    answer: (request: MessageShape<I>, caller: Caller) => object,
  ): Method =>
    unaryMethod(`/etcdserverpb.Auth/${name}`, input, output, async (request, call) => {
      await linearize(replica);
      return headed<O>({ header: view.wireHeader(), ...answer(request, access.callerOf(call)) });
    });

  return [
    change("AuthEnable", wire.AuthEnableRequestSchema, wire.AuthEnableResponseSchema, () => ({
      operation: AuthOperation.enable,
      secret: randomBytes(32).toString("base64url"),
    })),
    change("AuthDisable", wire.AuthDisableRequestSchema, wire.AuthDisableResponseSchema, () => ({
      operation: AuthOperation.disable,
    })),
    ask("AuthStatus", wire.AuthStatusRequestSchema, wire.AuthStatusResponseSchema, () => {
      const { isEnabled, revision } = replica.keyspace.auth;
      return { enabled: isEnabled, authRevision: BigInt(revision) };
    }),
    unaryMethod(
      "/etcdserverpb.Auth/Authenticate",
      wire.AuthenticateRequestSchema,
      wire.AuthenticateResponseSchema,
      async ({ name, password }, call) => {
        await linearize(replica);
        const { auth } = replica.keyspace;
        if (!auth.isEnabled) throw etcdErrors.authNotEnabled();
        const hashed = auth.passwordOf(name);
        const isRight = await passwords.isRight(name, password, hashed, call);
        // It may have been changed while this was found out.
        const { auth: now } = replica.keyspace;
        if (!isRight || now.passwordOf(name) !== hashed) throw etcdErrors.authFailed();
        return { header: view.wireHeader(), token: await access.tokens.issue(now, name, call) };
      },
    ),
    change(
      "UserAdd",
      wire.AuthUserAddRequestSchema,
      wire.AuthUserAddResponseSchema,
      async ({ name: user, password, options }, call) => ({
        operation: AuthOperation.userAdd,
        user,
        secret: options?.noPassword === true ? "" : await passwords.hash(password, call),
      }),
    ),
    change("UserDelete", wire.AuthUserDeleteRequestSchema, wire.AuthUserDeleteResponseSchema, ({ name: user }) => ({
      operation: AuthOperation.userDelete,
      user,
    })),
    change(
      "UserChangePassword",
      wire.AuthUserChangePasswordRequestSchema,
      wire.AuthUserChangePasswordResponseSchema,
      async ({ name: user, password }, call) => {
        // etcd then uses `hashedPassword`, or blocks the login. Hashing "" would let anyone log in.
        if (password === "")
          throw invalid("the new password is empty: send it in `password`; bcrypt hashes are not supported");
        return { operation: AuthOperation.userChangePassword, user, secret: await passwords.hash(password, call) };
      },
    ),
    change(
      "UserGrantRole",
      wire.AuthUserGrantRoleRequestSchema,
      wire.AuthUserGrantRoleResponseSchema,
      ({ user, role }) => ({ operation: AuthOperation.userGrantRole, user, role }),
    ),
    change(
      "UserRevokeRole",
      wire.AuthUserRevokeRoleRequestSchema,
      wire.AuthUserRevokeRoleResponseSchema,
      ({ name: user, role }) => ({ operation: AuthOperation.userRevokeRole, user, role }),
    ),
    change("RoleAdd", wire.AuthRoleAddRequestSchema, wire.AuthRoleAddResponseSchema, ({ name: role }) => ({
      operation: AuthOperation.roleAdd,
      role,
    })),
    change("RoleDelete", wire.AuthRoleDeleteRequestSchema, wire.AuthRoleDeleteResponseSchema, ({ role }) => ({
      operation: AuthOperation.roleDelete,
      role,
    })),
    change(
      "RoleGrantPermission",
      wire.AuthRoleGrantPermissionRequestSchema,
      wire.AuthRoleGrantPermissionResponseSchema,
      ({ name: role, perm }) => {
        if (perm === undefined) throw etcdErrors.permissionNotGiven();
        const range = { key: byteString(perm.key), rangeEnd: byteString(perm.rangeEnd) };
        if (range.rangeEnd !== "\0" && (range.rangeEnd === "" ? range.key === "" : range.rangeEnd <= range.key)) {
          throw etcdErrors.invalidAuthManagement();
        }
        const granted = Object.values(Access).find((type) => type === perm.permType);
        if (granted === undefined)
          throw invalid(`permission type ${perm.permType} is unknown: use READ, WRITE or READWRITE`);
        return { operation: AuthOperation.roleGrantPermission, role, access: granted, ...range };
      },
    ),
    change(
      "RoleRevokePermission",
      wire.AuthRoleRevokePermissionRequestSchema,
      wire.AuthRoleRevokePermissionResponseSchema,
      ({ role, key, rangeEnd }) => ({
        operation: AuthOperation.roleRevokePermission,
        role,
        key: byteString(key),
        rangeEnd: byteString(rangeEnd),
      }),
    ),
    ask("UserGet", wire.AuthUserGetRequestSchema, wire.AuthUserGetResponseSchema, ({ name }, caller) => {
      if (caller.author !== name) caller.requireRoot();
      return { roles: [...replica.keyspace.auth.rolesOf(name)] };
    }),
    ask("UserList", wire.AuthUserListRequestSchema, wire.AuthUserListResponseSchema, (_, caller) => {
      caller.requireRoot();
      return { users: replica.keyspace.auth.users() };
    }),
    ask("RoleGet", wire.AuthRoleGetRequestSchema, wire.AuthRoleGetResponseSchema, ({ role }, caller) => {
      const { auth } = replica.keyspace;
      if (!caller.author || !auth.rolesOf(caller.author).includes(role)) caller.requireRoot();
      const perm = auth.permissionsOf(role).map(({ access: permType, key, rangeEnd }) => {
        return { permType, key: bytesOf(key), rangeEnd: bytesOf(rangeEnd) };
      });
      return { perm };
    }),
    ask("RoleList", wire.AuthRoleListRequestSchema, wire.AuthRoleListResponseSchema, (_, caller) => {
      caller.requireRoot();
      return { roles: replica.keyspace.auth.roles() };
    }),
  ];
}

function invalid(message: string): QuorateError {
  return new QuorateError("INVALID_ARGUMENT", GrpcStatus.invalidArgument, message);
}

/** All answers of the service have a header, which the compiler cannot know of each. */
function headed<O extends DescMessage>(answer: object): MessageInitShape<O> {
  return answer as MessageInitShape<O>;
}
