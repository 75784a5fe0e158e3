/** A test server with authentication enabled. `root` has the root role, and `ann` may read and write the prefix `a/`. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { type DescMethod, fromBinary, fromJson, type JsonObject, toBinary, toJson } from "@bufbuild/protobuf";
import { Auth } from "../../../shared/wire/gen/etcdserverpb/auth_pb.ts";
import { Access, type AuthChange, AuthOperation } from "../../state-machine/auth/change.ts";
import { encodeCommand } from "../../state-machine/command.ts";
import { Passwords } from "../access/passwords.ts";
import type { AuthOptions } from "../access/settings.ts";
import type { MemberOptions } from "../member-options.ts";
import { type Harness, withServer } from "./harness.ts";

export const PASSWORD = "s3cret-password";
const secret = await new Passwords().hash(PASSWORD, { onCancel: () => undefined });

const USERS: readonly AuthChange[] = [
  { operation: AuthOperation.userAdd, user: "root", secret },
  { operation: AuthOperation.userGrantRole, user: "root", role: "root" },
  { operation: AuthOperation.userAdd, user: "ann", secret },
  { operation: AuthOperation.roleAdd, role: "a" },
  { operation: AuthOperation.roleGrantPermission, role: "a", access: Access.readWrite, key: "a/", rangeEnd: "a0" },
  { operation: AuthOperation.userGrantRole, user: "ann", role: "a" },
  { operation: AuthOperation.enable, secret: "signing secret" },
];

export interface UsersHarness extends Harness {
  /**
   * Makes a unary call with JSON messages. Resolves to the response, or to `{ error }` with the error message if the
   * call fails.
   */
  readonly call: (method: DescMethod, request: JsonObject, token?: string) => Promise<JsonObject>;
  readonly login: (name: string) => Promise<string>;
}

export function withUsers(options: AuthOptions, test: (harness: UsersHarness) => Promise<void>): Promise<void> {
  const run = (harness: Harness): Promise<void> => {
    for (const change of USERS) harness.replica.apply(encodeCommand({ type: "auth", change }));
    const call: UsersHarness["call"] = async ({ parent, name, input, output }, request, token = "") => {
      const bytes = toBinary(input, fromJson(input, request));
      const response = await harness.client.raw(`/${parent.typeName}/${name}`, bytes, { token });
      if (!(response instanceof Uint8Array)) return { error: response.details };
      return toJson(output, fromBinary(output, response)) as JsonObject;
    };
    const login = async (name: string): Promise<string> => {
      const { token, error } = await call(Auth.method.authenticate, { name, password: PASSWORD });
      if (typeof token !== "string") throw new Error(JSON.stringify(error));
      return token;
    };
    return test({ ...harness, call, login });
  };
  return withServer(run, { member: options as MemberOptions });
}

/** A directory that is removed after the test. */
export function temporaryDirectory(t: TestContext): string {
  const directory = mkdtempSync(join(tmpdir(), "quorate-auth-"));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}
