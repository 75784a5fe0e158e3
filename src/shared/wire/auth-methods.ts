/**
 * The methods that enable, disable and report on authentication, and that manage users and roles. `authenticate` is in
 * `methods.ts`.
 */
import * as auth from "./gen/etcdserverpb/auth_pb.ts";
import { type Generated, generated } from "./methods.ts";

export const authEnable: Generated<typeof auth.AuthEnableRequestSchema, typeof auth.AuthEnableResponseSchema> =
  generated("Auth/AuthEnable", auth.AuthEnableRequestSchema, auth.AuthEnableResponseSchema, false);
export const authDisable: Generated<typeof auth.AuthDisableRequestSchema, typeof auth.AuthDisableResponseSchema> =
  generated("Auth/AuthDisable", auth.AuthDisableRequestSchema, auth.AuthDisableResponseSchema, false);
export const authStatus: Generated<typeof auth.AuthStatusRequestSchema, typeof auth.AuthStatusResponseSchema> =
  generated("Auth/AuthStatus", auth.AuthStatusRequestSchema, auth.AuthStatusResponseSchema, true);
export const userAdd: Generated<typeof auth.AuthUserAddRequestSchema, typeof auth.AuthUserAddResponseSchema> =
  generated("Auth/UserAdd", auth.AuthUserAddRequestSchema, auth.AuthUserAddResponseSchema, false);
export const userGet: Generated<typeof auth.AuthUserGetRequestSchema, typeof auth.AuthUserGetResponseSchema> =
  generated("Auth/UserGet", auth.AuthUserGetRequestSchema, auth.AuthUserGetResponseSchema, true);
export const userList: Generated<typeof auth.AuthUserListRequestSchema, typeof auth.AuthUserListResponseSchema> =
  generated("Auth/UserList", auth.AuthUserListRequestSchema, auth.AuthUserListResponseSchema, true);
export const userDelete: Generated<typeof auth.AuthUserDeleteRequestSchema, typeof auth.AuthUserDeleteResponseSchema> =
  generated("Auth/UserDelete", auth.AuthUserDeleteRequestSchema, auth.AuthUserDeleteResponseSchema, false);
export const userChangePassword: Generated<
  typeof auth.AuthUserChangePasswordRequestSchema,
  typeof auth.AuthUserChangePasswordResponseSchema
> = generated(
  "Auth/UserChangePassword",
  auth.AuthUserChangePasswordRequestSchema,
  auth.AuthUserChangePasswordResponseSchema,
  false,
);
export const userGrantRole: Generated<
  typeof auth.AuthUserGrantRoleRequestSchema,
  typeof auth.AuthUserGrantRoleResponseSchema
> = generated("Auth/UserGrantRole", auth.AuthUserGrantRoleRequestSchema, auth.AuthUserGrantRoleResponseSchema, false);
export const userRevokeRole: Generated<
  typeof auth.AuthUserRevokeRoleRequestSchema,
  typeof auth.AuthUserRevokeRoleResponseSchema
> = generated(
  "Auth/UserRevokeRole",
  auth.AuthUserRevokeRoleRequestSchema,
  auth.AuthUserRevokeRoleResponseSchema,
  false,
);
export const roleAdd: Generated<typeof auth.AuthRoleAddRequestSchema, typeof auth.AuthRoleAddResponseSchema> =
  generated("Auth/RoleAdd", auth.AuthRoleAddRequestSchema, auth.AuthRoleAddResponseSchema, false);
export const roleGet: Generated<typeof auth.AuthRoleGetRequestSchema, typeof auth.AuthRoleGetResponseSchema> =
  generated("Auth/RoleGet", auth.AuthRoleGetRequestSchema, auth.AuthRoleGetResponseSchema, true);
export const roleList: Generated<typeof auth.AuthRoleListRequestSchema, typeof auth.AuthRoleListResponseSchema> =
  generated("Auth/RoleList", auth.AuthRoleListRequestSchema, auth.AuthRoleListResponseSchema, true);
export const roleDelete: Generated<typeof auth.AuthRoleDeleteRequestSchema, typeof auth.AuthRoleDeleteResponseSchema> =
  generated("Auth/RoleDelete", auth.AuthRoleDeleteRequestSchema, auth.AuthRoleDeleteResponseSchema, false);
export const roleGrantPermission: Generated<
  typeof auth.AuthRoleGrantPermissionRequestSchema,
  typeof auth.AuthRoleGrantPermissionResponseSchema
> = generated(
  "Auth/RoleGrantPermission",
  auth.AuthRoleGrantPermissionRequestSchema,
  auth.AuthRoleGrantPermissionResponseSchema,
  false,
);
export const roleRevokePermission: Generated<
  typeof auth.AuthRoleRevokePermissionRequestSchema,
  typeof auth.AuthRoleRevokePermissionResponseSchema
> = generated(
  "Auth/RoleRevokePermission",
  auth.AuthRoleRevokePermissionRequestSchema,
  auth.AuthRoleRevokePermissionResponseSchema,
  false,
);
