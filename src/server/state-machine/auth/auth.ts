/**
 * Users, roles and permissions, following etcd's model. Authentication is disabled by default. Once it is enabled,
 * every client command carries its user's name (`signed` in `../command.ts`), so permissions are checked against the
 * state at the command's position in the log.
 *
 * This module must not depend on how passwords are hashed or how tokens are issued.
 */
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import { Access, type AuthChange, AuthOperation } from "./change.ts";
import { Grants, type Permission } from "./grants.ts";

/** The name of both the superuser and the superuser role. */
export const ROOT = "root";
/**
 * The maximum length of a user name. Each command from a user carries the name, with a 16-bit length prefix (see
 * `signed` in `../command.ts`).
 */
export const MAX_USER_NAME_LENGTH = 1_024;
const FULL_ACCESS: Permission = { access: Access.readWrite, key: "", rangeEnd: "\0" };

/**
 * Returns true for a non-empty string of at most `MAX_USER_NAME_LENGTH` characters. Names from tokens and certificates
 * must be checked with it, because a logged command with the name "" is treated as issued by the cluster itself.
 */
export function isUserName(name: unknown): name is string {
  return typeof name === "string" && name !== "" && name.length <= MAX_USER_NAME_LENGTH;
}

interface User {
  /** The password hash. If it is empty, the user cannot log in with a password. */
  readonly password: string;
  /** Role names, sorted. */
  readonly roles: readonly string[];
}

/** A read-only view of the users and roles. Lists of names are sorted. */
export interface AuthRegistry {
  readonly isEnabled: boolean;
  /** Incremented by each change to users or roles, and when authentication is disabled. */
  readonly revision: number;
  /** The token signing secret. It is replaced each time authentication is enabled. */
  readonly secret: string;
  users(): string[];
  roles(): string[];
  /** Returns the user's password hash, or null if the user does not exist. */
  passwordOf(user: string): string | null;
  /** @throws QuorateError if the user does not exist */
  rolesOf(user: string): readonly string[];
  /** @throws QuorateError if the role does not exist */
  permissionsOf(role: string): readonly Permission[];
  isRoot(user: string): boolean;
  grantsOf(user: string): Grants;
  /** Returns changes that rebuild this state from an empty one. `revision` must be restored separately. */
  changes(): AuthChange[];
}

export class Auth implements AuthRegistry {
  isEnabled = false;
  revision = 1;
  secret = "";
  readonly #users = new Map<string, User>();
  readonly #roles = new Map<string, readonly Permission[]>();
  /** Caches each user's grants. Cleared whenever `revision` changes. */
  readonly #grants = new Map<string, Grants>();

  users(): string[] {
    return [...this.#users.keys()].sort();
  }

  roles(): string[] {
    return [...this.#roles.keys()].sort();
  }

  passwordOf(user: string): string | null {
    return this.#users.get(user)?.password ?? null;
  }

  rolesOf(user: string): readonly string[] {
    return this.#user(user).roles;
  }

  permissionsOf(role: string): readonly Permission[] {
    const permissions = this.#role(role);
    return role === ROOT ? [FULL_ACCESS] : permissions;
  }

  isRoot(user: string): boolean {
    return this.#users.get(user)?.roles.includes(ROOT) ?? false;
  }

  grantsOf(user: string): Grants {
    const cached = this.#grants.get(user);
    if (cached !== undefined) return cached;
    const roles = this.#users.get(user)?.roles ?? [];
    const permissions = roles.flatMap((role) => (role === ROOT ? [FULL_ACCESS] : (this.#roles.get(role) ?? [])));
    const grants = new Grants(permissions);
    // Do not cache unknown users, because tokens and certificates can name any number of them.
    if (this.#users.has(user)) this.#grants.set(user, grants);
    return grants;
  }

  /** @throws QuorateError if the change is invalid, in which case the state is unchanged */
  apply(change: AuthChange): void {
    if (!this.#change(change)) return;
    this.revision += 1;
    this.#grants.clear();
  }

  changes(): AuthChange[] {
    const { roleAdd, roleGrantPermission, userAdd, userGrantRole, enable } = AuthOperation;
    const changes: AuthChange[] = [];
    for (const role of this.roles()) {
      changes.push({ operation: roleAdd, role });
      for (const permission of this.#roles.get(role) ?? [])
        changes.push({ operation: roleGrantPermission, role, ...permission });
    }
    for (const [user, { password, roles }] of this.#users) {
      changes.push({ operation: userAdd, user, secret: password });
      for (const role of roles) changes.push({ operation: userGrantRole, user, role });
    }
    if (this.isEnabled) changes.push({ operation: enable, secret: this.secret });
    return changes;
  }

  /** Applies a change. Returns true if the auth revision must be incremented. */
  #change({ operation, user = "", role = "", secret = "", ...permission }: AuthChange): boolean {
    switch (operation) {
      case AuthOperation.enable:
        if (this.isEnabled) return false;
        if (!this.#users.has(ROOT)) throw etcdErrors.rootUserNotExist();
        if (!this.isRoot(ROOT)) throw etcdErrors.rootRoleNotExist();
        this.isEnabled = true;
        this.secret = secret;
        // As in etcd, enabling does not increment the revision, because no user's permissions change.
        return false;
      case AuthOperation.disable:
        if (!this.isEnabled) return false;
        this.isEnabled = false;
        return true;
      case AuthOperation.userAdd:
        if (user === "") throw etcdErrors.userEmpty();
        if (user.length > MAX_USER_NAME_LENGTH) throw etcdErrors.requestTooLarge();
        if (this.#users.has(user)) throw etcdErrors.userAlreadyExists();
        this.#users.set(user, { password: secret, roles: [] });
        return true;
      case AuthOperation.userDelete:
        this.#protectRoot(user);
        this.#user(user);
        return this.#users.delete(user);
      case AuthOperation.userChangePassword:
        // A user created without a password cannot be given one.
        if (this.#user(user).password === "") return false;
        this.#users.set(user, { ...this.#user(user), password: secret });
        return true;
      case AuthOperation.userGrantRole: {
        const { roles } = this.#user(user);
        if (role !== ROOT) this.#role(role);
        if (roles.includes(role)) return false;
        this.#setRoles(user, [...roles, role].sort());
        return true;
      }
      case AuthOperation.userRevokeRole: {
        if (role === ROOT) this.#protectRoot(user);
        const { roles } = this.#user(user);
        if (!roles.includes(role)) throw etcdErrors.roleNotGranted();
        this.#setRoles(user, without(roles, role));
        return true;
      }
      case AuthOperation.roleAdd:
        if (role === "") throw etcdErrors.roleEmpty();
        if (this.#roles.has(role)) throw etcdErrors.roleAlreadyExists();
        this.#roles.set(role, []);
        return true;
      case AuthOperation.roleDelete:
        this.#protectRoot(role);
        this.#role(role);
        this.#roles.delete(role);
        for (const [name, { roles }] of this.#users) this.#setRoles(name, without(roles, role));
        return true;
      case AuthOperation.roleGrantPermission:
      case AuthOperation.roleRevokePermission: {
        const { access = Access.read, key = "", rangeEnd = "" } = permission;
        const before = this.#role(role);
        const others = before.filter((existing) => existing.key !== key || existing.rangeEnd !== rangeEnd);
        if (operation === AuthOperation.roleGrantPermission) others.push({ access, key, rangeEnd });
        else if (others.length === before.length) throw etcdErrors.permissionNotGranted();
        this.#roles.set(role, others.sort(byKey));
        return true;
      }
    }
  }

  #user(name: string): User {
    const user = this.#users.get(name);
    if (user === undefined) throw etcdErrors.userNotFound();
    return user;
  }

  #role(name: string): readonly Permission[] {
    const role = this.#roles.get(name);
    if (role === undefined) throw etcdErrors.roleNotFound();
    return role;
  }

  #setRoles(user: string, roles: readonly string[]): void {
    this.#users.set(user, { ...this.#user(user), roles });
  }

  /** Rejects removing the root user or role while authentication is enabled, which would lock out the administrator. */
  #protectRoot(name: string): void {
    if (this.isEnabled && name === ROOT) throw etcdErrors.invalidAuthManagement();
  }
}

function without(names: readonly string[], name: string): string[] {
  return names.filter((other) => other !== name);
}

function byKey(a: Permission, b: Permission): number {
  if (a.key !== b.key) return a.key < b.key ? -1 : 1;
  return a.rangeEnd < b.rangeEnd ? -1 : 1;
}
