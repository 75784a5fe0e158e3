/**
 * Users, their roles, and what roles may do: etcd's model. It is off until somebody enables it, and then every command of a
 * client says for whom it is (`../command.ts`, `signed`), so that it is judged by the state that it meets in the log.
 *
 * Must not know how a password is hashed, nor how a token is made.
 */
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import { Access, type AuthChange, AuthOperation } from "./change.ts";
import { Grants, type Permission } from "./grants.ts";

/** The user and the role that may do everything. */
export const ROOT = "root";
/** Each command of a user has the name, whose length has 16 bits there (`signed`). */
export const MAX_USER_NAME_LENGTH = 1_024;
const FULL_ACCESS: Permission = { access: Access.readWrite, key: "", rangeEnd: "\0" };

/** Whether a user can have this name. Check names from tokens and certificates: in the log, "" means the cluster itself. */
export function isUserName(name: unknown): name is string {
  return typeof name === "string" && name !== "" && name.length <= MAX_USER_NAME_LENGTH;
}

interface User {
  /** Hashed; empty: nobody can log in as this user. */
  readonly password: string;
  /** Sorted. */
  readonly roles: readonly string[];
}

/** What everybody may ask. Names are sorted. */
export interface AuthRegistry {
  readonly isEnabled: boolean;
  /** Grows with each change. */
  readonly revision: number;
  /** What tokens are signed with; another one each time it is enabled. */
  readonly secret: string;
  users(): string[];
  roles(): string[];
  /** Null: there is no such user. */
  passwordOf(user: string): string | null;
  /** @throws QuorateError */
  rolesOf(user: string): readonly string[];
  /** @throws QuorateError */
  permissionsOf(role: string): readonly Permission[];
  isRoot(user: string): boolean;
  grantsOf(user: string): Grants;
  /** What makes all this of an empty one, which then stands at `revision`. */
  changes(): AuthChange[];
}

export class Auth implements AuthRegistry {
  isEnabled = false;
  revision = 1;
  secret = "";
  readonly #users = new Map<string, User>();
  readonly #roles = new Map<string, readonly Permission[]>();
  /** Of users that were asked for since the last change. */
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
    // Tokens and certificates can name any number of unknown users.
    if (this.#users.has(user)) this.#grants.set(user, grants);
    return grants;
  }

  /** @throws QuorateError if it cannot be done; then nothing was */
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

  /** False: everybody has the rights it had. */
  #change({ operation, user = "", role = "", secret = "", ...permission }: AuthChange): boolean {
    switch (operation) {
      case AuthOperation.enable:
        if (this.isEnabled) return false;
        if (!this.#users.has(ROOT)) throw etcdErrors.rootUserNotExist();
        if (!this.isRoot(ROOT)) throw etcdErrors.rootRoleNotExist();
        this.isEnabled = true;
        this.secret = secret;
        // Nobody's rights change by it; and so it is in etcd.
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
        // Who was added without one stays without.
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

  /** Somebody must be able to change all this. */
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
