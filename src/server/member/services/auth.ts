/** etcdserverpb.Auth: users, roles and authentication. */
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

  /** Defines a method that proposes an auth change and responds with only a header. */
  const writeMethod = <I extends DescMessage, O extends DescMessage>(
    name: string,
    input: I,
    output: O,
    changeOf: (request: MessageShape<I>, call: Call) => AuthChange | Promise<AuthChange>,
  ): Method =>
    unaryMethod(`/etcdserverpb.Auth/${name}`, input, output, async (request, call) => {
      const command = encodeCommand({ type: "auth", change: await changeOf(request, call) });
      const { revision } = await execute(replica, access.callerOf(call).sign(command));
      return asResponse<O>({ header: view.wireHeader(revision) });
    });

  /** Defines a method that performs a linearizable read. */
  const readMethod = <I extends DescMessage, O extends DescMessage>(
    name: string,
    input: I,
    output: O,
    buildResponse: (request: MessageShape<I>, caller: Caller) => object,
  ): Method =>
    unaryMethod(`/etcdserverpb.Auth/${name}`, input, output, async (request, call) => {
      await linearize(replica);
      return asResponse<O>({ header: view.wireHeader(), ...buildResponse(request, access.callerOf(call)) });
    });

  return [
    writeMethod("AuthEnable", wire.AuthEnableRequestSchema, wire.AuthEnableResponseSchema, () => ({
      operation: AuthOperation.enable,
      secret: randomBytes(32).toString("base64url"),
    })),
    writeMethod("AuthDisable", wire.AuthDisableRequestSchema, wire.AuthDisableResponseSchema, () => ({
      operation: AuthOperation.disable,
    })),
    readMethod("AuthStatus", wire.AuthStatusRequestSchema, wire.AuthStatusResponseSchema, () => {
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
        const isValid = await passwords.isValid(name, password, hashed, call);
        // The password may have changed during the asynchronous verification.
        const { auth: currentAuth } = replica.keyspace;
        if (!isValid || currentAuth.passwordOf(name) !== hashed) throw etcdErrors.authFailed();
        return { header: view.wireHeader(), token: await access.tokens.issue(currentAuth, name, call) };
      },
    ),
    writeMethod(
      "UserAdd",
      wire.AuthUserAddRequestSchema,
      wire.AuthUserAddResponseSchema,
      async ({ name: user, password, options }, call) => ({
        operation: AuthOperation.userAdd,
        user,
        secret: options?.noPassword === true ? "" : await passwords.hash(password, call),
      }),
    ),
    writeMethod(
      "UserDelete",
      wire.AuthUserDeleteRequestSchema,
      wire.AuthUserDeleteResponseSchema,
      ({ name: user }) => ({
        operation: AuthOperation.userDelete,
        user,
      }),
    ),
    writeMethod(
      "UserChangePassword",
      wire.AuthUserChangePasswordRequestSchema,
      wire.AuthUserChangePasswordResponseSchema,
      async ({ name: user, password }, call) => {
        // Reject an empty password, because hashing it would let anyone log in. etcd instead uses `hashedPassword` or
        // disables the login.
        if (password === "")
          throw invalid("the new password is empty: send it in `password`; bcrypt hashes are not supported");
        return { operation: AuthOperation.userChangePassword, user, secret: await passwords.hash(password, call) };
      },
    ),
    writeMethod(
      "UserGrantRole",
      wire.AuthUserGrantRoleRequestSchema,
      wire.AuthUserGrantRoleResponseSchema,
      ({ user, role }) => ({ operation: AuthOperation.userGrantRole, user, role }),
    ),
    writeMethod(
      "UserRevokeRole",
      wire.AuthUserRevokeRoleRequestSchema,
      wire.AuthUserRevokeRoleResponseSchema,
      ({ name: user, role }) => ({ operation: AuthOperation.userRevokeRole, user, role }),
    ),
    writeMethod("RoleAdd", wire.AuthRoleAddRequestSchema, wire.AuthRoleAddResponseSchema, ({ name: role }) => ({
      operation: AuthOperation.roleAdd,
      role,
    })),
    writeMethod("RoleDelete", wire.AuthRoleDeleteRequestSchema, wire.AuthRoleDeleteResponseSchema, ({ role }) => ({
      operation: AuthOperation.roleDelete,
      role,
    })),
    writeMethod(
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
    writeMethod(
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
    readMethod("UserGet", wire.AuthUserGetRequestSchema, wire.AuthUserGetResponseSchema, ({ name }, caller) => {
      if (caller.principal !== name) caller.requireRoot();
      return { roles: [...replica.keyspace.auth.rolesOf(name)] };
    }),
    readMethod("UserList", wire.AuthUserListRequestSchema, wire.AuthUserListResponseSchema, (_, caller) => {
      caller.requireRoot();
      return { users: replica.keyspace.auth.users() };
    }),
    readMethod("RoleGet", wire.AuthRoleGetRequestSchema, wire.AuthRoleGetResponseSchema, ({ role }, caller) => {
      const { auth } = replica.keyspace;
      if (!caller.principal || !auth.rolesOf(caller.principal).includes(role)) caller.requireRoot();
      const perm = auth.permissionsOf(role).map(({ access: permType, key, rangeEnd }) => {
        return { permType, key: bytesOf(key), rangeEnd: bytesOf(rangeEnd) };
      });
      return { perm };
    }),
    readMethod("RoleList", wire.AuthRoleListRequestSchema, wire.AuthRoleListResponseSchema, (_, caller) => {
      caller.requireRoot();
      return { roles: replica.keyspace.auth.roles() };
    }),
  ];
}

function invalid(message: string): QuorateError {
  return new QuorateError("INVALID_ARGUMENT", GrpcStatus.invalidArgument, message);
}

/**
 * Casts to the response type. Every response of this service has a header, but the compiler cannot infer that for a
 * generic schema.
 */
function asResponse<O extends DescMessage>(response: object): MessageInitShape<O> {
  return response as MessageInitShape<O>;
}
