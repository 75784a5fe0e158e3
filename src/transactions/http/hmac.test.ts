import assert from "node:assert/strict";
import { test } from "node:test";
import { digestOf, hmacKey } from "./hmac.ts";

const RUNTIMES = { Node: "Node.js/26", Workers: "Cloudflare-Workers", Bun: "Bun/1.5.0", "React Native": undefined };

function runAs(t, userAgent: string | undefined): void {
  t.mock.getter(Navigator.prototype, "userAgent", () => userAgent);
  if (userAgent === RUNTIMES.Node) return;
  t.mock.method(process, "getBuiltinModule", () => assert.fail("the module may be a stub on this runtime"));
}

for (const [runtime, userAgent] of Object.entries(RUNTIMES)) {
  test(`${runtime}: signatures and digests match the standards' test vectors`, async (t) => {
    runAs(t, userAgent);
    // RFC 4231, test case 2.
    const [key, text] = [hmacKey("Jefe"), "what do ya want for nothing?"];
    const hex = "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843";
    assert.equal(await key.sign(text), hex);
    assert.equal(await key.verify(text, hex), true);
    assert.equal(await key.verify(`${text} `, hex), false);
    for (const wrong of [`0${hex.slice(1)}`, `${hex.slice(0, -1)}0`])
      assert.equal(await key.verify(text, wrong), false);
    // FIPS 180-2, on a view into a larger buffer.
    const abc = new TextEncoder().encode("-abc-").subarray(1, 4);
    assert.equal(await digestOf(abc), "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
    const million = new Uint8Array(1_000_000).fill(0x61);
    assert.equal(await digestOf(million), "cdc76e5c9914fb9281a1c7e284d73e67f1809a48a497200e046d39ccc7112cd0");
  });
}

test("both implementations encode secrets and texts alike, including lone surrogates", async (t) => {
  const texts = ["", "ü€😀", "\ud83d", "\0\n", "long ".repeat(100)];
  const signAll = () => Promise.all(texts.map((text) => Promise.resolve(hmacKey(`secret ${text}`).sign(text))));
  const onNode = await signAll();
  runAs(t, RUNTIMES.Workers);
  assert.deepEqual(await signAll(), onNode);
});

test("on Node, only a body above 64 KiB goes to a thread", async (t) => {
  const calls = (["importKey", "sign", "verify", "digest"] as const).map((name) => t.mock.method(crypto.subtle, name));
  const counts = () => calls.map(({ mock }) => mock.callCount());
  const key = hmacKey("secret");
  await key.verify("text", await key.sign("text"));
  await digestOf(new Uint8Array(65_536));
  assert.deepEqual(counts(), [0, 0, 0, 0]);
  await digestOf(new Uint8Array(65_537));
  assert.deepEqual(counts(), [0, 0, 0, 1]);
});
