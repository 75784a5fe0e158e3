import assert from "node:assert/strict";
import { test } from "node:test";
import { AccessToken } from "./access-token.ts";

test("a token with a plus sign is accepted as typed and as encoded", () => {
  const token = new AccessToken("0123456789+abcdef");
  const cookieFor = (given) =>
    token.withCookie({ host: "localhost:80", url: `/?token=${given}` }, {}).headers?.["set-cookie"];
  for (const given of ["0123456789+abcdef", "0123456789%2Babcdef"])
    assert.match(cookieFor(given), /=0123456789\+abcdef;/);
  assert.equal(cookieFor("0123456789%20abcdef"), undefined);
});
