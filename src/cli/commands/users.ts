/**
 * Implements the `auth`, `user` and `role` subcommands, which manage authentication and access control. The output
 * matches etcdctl's.
 */
import { type Command, Option } from "commander";
import { hasCode } from "../../client/context/operation-context.ts";
import { prefixEnd } from "../../client/kv/requests.ts";
import { escapeControls } from "../../shared/arguments/control-characters.ts";
import { passwordWhitespace } from "../../shared/arguments/secret-text.ts";
import type * as authMethods from "../../shared/wire/auth-methods.ts";
import { byteString, byteStringOfText, bytesOf } from "../../shared/wire/byte-string.ts";
import { type Permission, Permission_Type as Type } from "../../shared/wire/gen/authpb/auth_pb.ts";
import type { ResponseHeader } from "../../shared/wire/gen/etcdserverpb/header_pb.ts";
import { addClientOptions, type ClientContext, withClient } from "../client-options.ts";
import { usageError } from "../failure.ts";
import { headerJson, type JsonObject } from "../format/json.ts";
import { printable, table } from "../format/table.ts";
import { readPassword } from "../password.ts";
import { keyRange } from "../requests.ts";
import { type Terminal, warn } from "../terminal.ts";
import { setHelp } from "./help.ts";

type AuthMethods = typeof authMethods;

/** The result of a subcommand, in each output format. */
interface CommandResult {
  readonly header?: ResponseHeader | undefined;
  readonly plain: string;
  readonly rows?: readonly (readonly string[])[];
  readonly json?: JsonObject;
}

/** Adds a subcommand to `group`. `run` receives the positional arguments as unparsed strings. */
function addSubcommand(
  group: Command,
  terminal: Terminal,
  [usage, summary, exampleArgs]: readonly [usage: string, summary: string, exampleArgs: string],
  run: (
    context: ClientContext,
    methods: AuthMethods,
    args: readonly string[],
    options: Readonly<Record<string, unknown>>,
  ) => Promise<CommandResult>,
): Command {
  const command = group.command(usage).summary(summary);
  setHelp(command, `${summary.charAt(0).toUpperCase()}${summary.slice(1)}.`, [`quorate ${exampleArgs}`]);
  return addClientOptions(command).action((...actionArgs: unknown[]) =>
    withClient(terminal, command, async (context) => {
      const args = command.args;
      const options = actionArgs.at(-2) as Readonly<Record<string, unknown>>;
      const {
        header,
        plain,
        rows = [],
        json = {},
      } = await run(context, await import("../../shared/wire/auth-methods.ts"), args, options);
      const text = escapeControls(plain, { multiline: true });
      context.print({
        plain: () => byteStringOfText(text),
        table: () =>
          rows.length === 0
            ? text
            : table(
                ["NAME"],
                rows.map((row) => [...row]),
              ),
        json: () => ({ header: headerJson(header), ...json }),
      });
    }),
  );
}

export function addAuth(program: Command, terminal: Terminal): void {
  const auth = program.command("auth");
  setHelp(auth, "Enable, disable or check authentication.", ["quorate auth enable"]);
  addSubcommand(auth, terminal, ["enable", "enable authentication", "auth enable"], async ({ client }, methods) => {
    const { header } = await client.call(methods.authEnable, {});
    return { header, plain: "Authentication Enabled\n" };
  });
  addSubcommand(
    auth,
    terminal,
    ["disable", "disable authentication", "auth disable --user root:secret"],
    async ({ client }, methods) => {
      const { header } = await client.call(methods.authDisable, {});
      return { header, plain: "Authentication Disabled\n" };
    },
  );
  addSubcommand(
    auth,
    terminal,
    ["status", "show whether authentication is enabled", "auth status"],
    async ({ client }, methods) => {
      const { header, enabled, authRevision } = await client.call(methods.authStatus, {});
      const plain = `Authentication Status: ${enabled}\nAuthRevision: ${authRevision}\n`;
      return { header, plain, json: { enabled, authRevision } };
    },
  );
}

export function addUser(program: Command, terminal: Terminal): void {
  const user = program.command("user");
  setHelp(user, "Manage users and their roles.", ["quorate user list"]);
  addSubcommand(user, terminal, ["list", "list all users", "user list"], async ({ client }, methods) => {
    const { header, users } = await client.call(methods.userList, {});
    return { header, ...nameListResult("users", users) };
  });
  addSubcommand(
    user,
    terminal,
    ["get <name>", "show a user's roles", "user get ann"],
    async ({ client }, methods, [name = ""]) => {
      const { header, roles } = await client.call(methods.userGet, { name });
      return { header, plain: `User: ${name}\nRoles: ${escapeControls(roles.join(" "))}\n`, json: { roles } };
    },
  );
  addSubcommand(
    user,
    terminal,
    [
      "add <name[:password]>",
      "add a user; reads the password from standard input if omitted",
      "user add ann < password",
    ],
    async ({ client }, methods, [userArg = ""], { noPassword }) => {
      if (noPassword === true && userArg.includes(":"))
        warn(terminal, "with --no-password, the colon and the text after it are part of the username");
      const { name, password } =
        noPassword === true ? { name: userArg, password: "" } : await readCredentials(userArg, terminal);
      const options = { noPassword: noPassword === true };
      const { header } = await client.call(methods.userAdd, { name, password, options });
      return { header, plain: `User ${name} created\n` };
    },
  ).addOption(noPasswordOption());
  addSubcommand(
    user,
    terminal,
    ["passwd <name[:password]>", "change a user's password and invalidate their tokens", "user passwd ann < password"],
    async ({ client }, methods, [userArg = ""]) => {
      const { header } = await client.call(methods.userChangePassword, await readCredentials(userArg, terminal));
      return { header, plain: "Password updated\n" };
    },
  );
  addSubcommand(
    user,
    terminal,
    ["delete <name>", "delete a user", "user delete ann"],
    async ({ client }, methods, [name = ""]) => {
      const { header } = await client.call(methods.userDelete, { name });
      return { header, plain: `User ${name} deleted\n` };
    },
  );
  addSubcommand(
    user,
    terminal,
    ["grant-role <name> <role>", "grant a role to a user", "user grant-role ann readers"],
    async ({ client }, methods, [name = "", role = ""]) => {
      const { header } = await client.call(methods.userGrantRole, { user: name, role });
      return { header, plain: `Role ${role} is granted to user ${name}\n` };
    },
  );
  addSubcommand(
    user,
    terminal,
    ["revoke-role <name> <role>", "revoke a role from a user", "user revoke-role ann readers"],
    async ({ client }, methods, [name = "", role = ""]) => {
      const { header } = await client.call(methods.userRevokeRole, { name, role });
      return { header, plain: `Role ${role} is revoked from user ${name}\n` };
    },
  );
}

/**
 * Builds `--no-password` as an independent flag. By default, Commander would treat it as the negation of the client's
 * `--password` option, and keep only the later of the two.
 */
function noPasswordOption(): Option {
  const option = new Option("--no-password", "create a user that cannot log in with a password");
  option.negate = false;
  return option;
}

export function addRole(program: Command, terminal: Terminal): void {
  const role = program.command("role");
  setHelp(role, "Manage roles and their permissions on keys.", ["quorate role list"]);
  addSubcommand(role, terminal, ["list", "list all roles", "role list"], async ({ client }, methods) => {
    const { header, roles } = await client.call(methods.roleList, {});
    return { header, ...nameListResult("roles", roles) };
  });
  addSubcommand(
    role,
    terminal,
    ["get <role>", "show a role's permissions", "role get readers"],
    async ({ client }, methods, [name = ""]) => {
      const { header, perm } = await client.call(methods.roleGet, { role: name });
      const ranges = (type: Type): string =>
        perm
          .filter(({ permType }) => permType === type || permType === Type.READWRITE)
          .map(({ key, rangeEnd }) => `\t${formatRange(byteString(key), byteString(rangeEnd))}\n`)
          .join("");
      const plain = `Role ${name}\nKV Read:\n${ranges(Type.READ)}KV Write:\n${ranges(Type.WRITE)}`;
      return {
        header,
        plain,
        json: { perm: perm.map(permissionJson) },
      };
    },
  );
  addSubcommand(
    role,
    terminal,
    ["add <role>", "add a role with no permissions", "role add readers"],
    async ({ client }, methods, [name = ""]) => {
      const { header } = await client.call(methods.roleAdd, { name });
      return { header, plain: `Role ${name} created\n` };
    },
  );
  addSubcommand(
    role,
    terminal,
    ["delete <role>", "delete a role", "role delete readers"],
    async ({ client }, methods, [name = ""]) => {
      const { header } = await client.call(methods.roleDelete, { role: name });
      return { header, plain: `Role ${name} deleted\n` };
    },
  );
  const withRange = (command: Command): Command =>
    command
      .option("--prefix", "match all keys with <key> as a prefix")
      .option("--from-key", "match all keys greater than or equal to <key>, in byte order");
  withRange(
    addSubcommand(
      role,
      terminal,
      [
        "grant-permission <role> <read|write|readwrite> <key> [range_end]",
        "grant a role access to a key or range",
        "role grant-permission readers read config/ --prefix",
      ],
      async ({ client }, methods, [name = "", access = "", ...keys], options) => {
        const permType = { read: Type.READ, write: Type.WRITE, readwrite: Type.READWRITE }[access];
        if (typeof permType !== "number")
          throw usageError(`${JSON.stringify(access)} is not a permission: use read, write or readwrite`);
        const range = rangeOf(keys, options);
        const { header } = await client.call(methods.roleGrantPermission, { name, perm: { permType, ...range } });
        // A grant replaces the previous grant on its range. Earlier releases stored an empty start key as "" instead of
        // "\0", and servers treat that form as a separate grant. Revoke it too, because it may allow more access than
        // the new grant.
        if (keys[0] === "")
          await client
            .call(methods.roleRevokePermission, { role: name, ...withEmptyKey(range) })
            .catch(nullIfNotGranted);
        return { header, plain: `Role ${name} updated\n` };
      },
    ),
  );
  withRange(
    addSubcommand(
      role,
      terminal,
      [
        "revoke-permission <role> <key> [range_end]",
        "revoke a permission; the key or range must match the grant",
        "role revoke-permission readers config/ --prefix",
      ],
      async ({ client }, methods, [name = "", ...keys], options) => {
        const revoke = (target: PermissionRange): Promise<Pick<CommandResult, "header">> =>
          client.call(methods.roleRevokePermission, { role: name, ...target });
        const range = rangeOf(keys, options);
        const legacy = keys[0] === "" ? await revoke(withEmptyKey(range)).catch(nullIfNotGranted) : null;
        const { header } =
          legacy === null ? await revoke(range) : ((await revoke(range).catch(nullIfNotGranted)) ?? legacy);
        return { header, plain: `Role ${name} updated\n` };
      },
    ),
  );
}

function nameListResult(field: string, list: readonly string[]): Pick<CommandResult, "plain" | "rows" | "json"> {
  const escaped = list.map((name) => escapeControls(name));
  return {
    plain: escaped.map((name) => `${name}\n`).join(""),
    rows: escaped.map((name) => [name]),
    json: { [field]: list },
  };
}

/**
 * Parses `name:password`. Without a colon, reads the password from standard input, where other users of the machine
 * cannot see it.
 */
async function readCredentials(
  userArg: string,
  terminal: Terminal,
): Promise<{ readonly name: string; readonly password: string }> {
  const colon = userArg.indexOf(":");
  if (colon >= 0) return { name: userArg.slice(0, colon), password: userArg.slice(colon + 1) };
  const password = await readPassword(terminal, `Password of ${userArg}: `);
  if (password === "")
    throw usageError(`${userArg} has no password: use name:password, or pass the password on standard input`);
  const whitespace = passwordWhitespace(password);
  if (whitespace !== null) warn(terminal, `${whitespace}: log in with it, or set another with quorate user passwd`);
  return { name: userArg, password };
}

type PermissionRange = Pick<Permission, "key" | "rangeEnd">;

/**
 * Converts the key arguments into a permission's key range. Like etcdctl, sends an empty key as "\0", the lowest key,
 * because etcd 3.7 rejects an empty one.
 */
function rangeOf([key = "", end]: readonly string[], options: Readonly<Record<string, unknown>>): PermissionRange {
  const range = keyRange(byteStringOfText(key), end === undefined ? undefined : byteStringOfText(end), options);
  return { key: bytesOf(range.key === "" ? "\0" : range.key), rangeEnd: bytesOf(range.rangeEnd) };
}

/**
 * Returns the range with an empty start key instead of "\0", which is how earlier releases stored a range that starts
 * at the lowest key. Servers treat that form as a separate grant.
 */
function withEmptyKey({ rangeEnd }: PermissionRange): PermissionRange {
  return { key: new Uint8Array(0), rangeEnd };
}

function nullIfNotGranted(error: unknown): null {
  if (hasCode(error, "PERMISSION_NOT_GRANTED")) return null;
  throw error;
}

function permissionJson({ permType, key, rangeEnd }: Permission): JsonObject {
  return { permType, key: Buffer.from(key).toString("base64"), range_end: Buffer.from(rangeEnd).toString("base64") };
}

function formatRange(key: string, end: string): string {
  const from = printable(key);
  if (end === "") return from;
  if (end === "\0") return `[${from}, <open ended>`;
  return `[${from}, ${printable(end)})${prefixEnd(key) === end ? ` (prefix ${from})` : ""}`;
}
