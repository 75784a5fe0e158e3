import assert from "node:assert/strict";
import { test } from "node:test";
import { PutRequestSchema, PutResponseSchema } from "../../../shared/wire/gen/etcdserverpb/kv_pb.ts";
import {
  AlarmRequest_AlarmAction as AlarmAction,
  AlarmRequestSchema,
  AlarmResponseSchema,
  AlarmType,
} from "../../../shared/wire/gen/etcdserverpb/maintenance_pb.ts";
import { withServer } from "../testing/harness.ts";

const ALARM = "/etcdserverpb.Maintenance/Alarm";
const { GET, ACTIVATE, DEACTIVATE } = AlarmAction;

test("as in etcd 3.7, every Alarm response has a header, even if the request changes nothing", async () => {
  await withServer(async ({ client }) => {
    const key = Uint8Array.of(1);
    const { header } = await client.call("/etcdserverpb.KV/Put", PutRequestSchema, PutResponseSchema, { key });
    assert.equal(header?.revision, 2n);
    for (const action of [GET, ACTIVATE, ACTIVATE, DEACTIVATE, DEACTIVATE]) {
      const request = { action, memberID: 4n, alarm: AlarmType.CORRUPT };
      assert.deepEqual((await client.call(ALARM, AlarmRequestSchema, AlarmResponseSchema, request)).header, header);
    }
  });
});
