/** The values and errors of real libraries. Only axios needs a server, which runs in this process. */
import { once } from "node:events";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { join } from "node:path";
import { PrismaClientKnownRequestError, Decimal as PrismaDecimal } from "@prisma/client-runtime-utils";
import { Decimal } from "decimal.js";
import { DateTime, Duration, Interval } from "luxon";
import pg from "pg";
import { z } from "zod";
import { fromNpm, type Installable } from "../../../support/install.ts";

export const LIBRARIES: Installable = fromNpm("ORMs, postgres.js and axios", [
  "axios@1.23.0",
  "mongoose@9.15.1",
  "postgres@4.4.0",
  "sequelize@6.37.8",
  "sql.js@1.17.0",
  "typeorm@1.1.4",
]);

export interface Sample {
  /** Starts with the library's name. */
  readonly name: string;
  /** Returns a new, equal value each time. */
  readonly make: () => unknown;
  /** The client option, for a sample that is registered. */
  readonly classes?: object;
  /** What programs do with this kind of value, besides the uses of every value. */
  readonly uses?: Readonly<Record<string, (value) => unknown>>;
}

const require = createRequire(join(LIBRARIES.directory, "index.js"));
const AT = "2030-01-31T20:30:00.000Z";
const ID = "5f1d7f3a9c4b2e0012345678";

const listOf = (length, item) => Array.from({ length }, (_, at) => item(at));
const thrownBy = (run) =>
  Promise.try(run).then(
    () => Promise.reject(new Error("it has not failed")),
    (error) => error,
  );

function named(library, makers, rest = {}): Sample[] {
  return Object.entries(makers).map(([name, make]) => ({ name: `${library} ${name}`, make, ...rest }) as Sample);
}

/** An error that lists what is wrong, in each size. */
function sized(name, make) {
  return Object.fromEntries([2, 30, 100].map((size) => [`${name} of ${size}`, () => thrownBy(() => make(size))]));
}

function mongooseSamples(): Sample[] {
  const { Mongoose, Schema, Types } = require("mongoose");
  const fields = {
    total: { type: Number, required: true },
    coupon: String,
    method: String,
    paidAt: Date,
    address: { city: String, zip: String },
    lines: [{ _id: false, sku: { type: String, required: true } }],
  };
  const schema = new Schema(fields, { autoIndex: false, autoCreate: false });
  schema.virtual("isLarge").get(function () {
    return this.total > 50;
  });
  const Order = new Mongoose().model("Order", schema);
  const set = { coupon: "TEN", method: "card", paidAt: new Date(AT), address: { city: "Oslo" }, lines: [{ sku: "a" }] };
  return named("Mongoose", {
    "complete document": () => Order.hydrate({ _id: ID, total: 100, ...set }),
    "partial document": () => Order.hydrate({ _id: ID, total: 100 }),
    ObjectId: () => new Types.ObjectId(ID),
    ...sized("ValidationError", (size) => new Order({ _id: ID, total: 1, lines: listOf(size, () => ({})) }).validate()),
  });
}

function sequelizeSamples(): Sample[] {
  const { Sequelize, DataTypes } = require("sequelize");
  const { STRING, DATE, INTEGER } = DataTypes;
  const fields = { total: { type: INTEGER, allowNull: false }, coupon: STRING, method: STRING, paidAt: DATE };
  const Order = new Sequelize({ dialect: "postgres", dialectModule: pg }).define("Order", fields, {
    timestamps: false,
  });
  const loaded = (row) => Order.build({ id: 1, total: 100, ...row }, { isNewRecord: false, raw: true });
  return named("Sequelize", {
    "complete model": () => loaded({ coupon: "TEN", method: null, paidAt: new Date(AT) }),
    "partial model": () => loaded({}),
    ValidationError: () => thrownBy(() => Order.build({}).validate()),
    ...sized("AggregateError", (size) =>
      Order.bulkCreate(
        listOf(size, () => ({})),
        { validate: true },
      ),
    ),
  });
}

async function typeormSamples(resources: AsyncDisposableStack): Promise<Sample[]> {
  const { DataSource, EntitySchema } = require("typeorm");
  class User {
    toJSON() {
      return { id: this.id, name: this.name };
    }
  }
  class Payment {
    signed() {
      return this.cents;
    }
  }
  class Refund extends Payment {
    override signed() {
      return -this.cents;
    }
  }
  const id = { type: Number, primary: true };
  const entities = [
    {
      target: User,
      columns: { id, name: { type: String } },
      relations: { payments: { type: "one-to-many", target: "Payment", inverseSide: "user", lazy: true } },
    },
    {
      target: Payment,
      inheritance: { pattern: "STI", column: { name: "type", type: String } },
      columns: { id, cents: { type: Number }, note: { type: String, nullable: true }, at: { type: Date } },
      relations: { user: { type: "many-to-one", target: "User", inverseSide: "payments" } },
    },
    { target: Refund, type: "entity-child", columns: {} },
  ].map((entity) => new EntitySchema({ name: entity.target.name, ...entity }));
  const source = await new DataSource({ type: "sqljs", synchronize: true, entities }).initialize();
  resources.defer(() => source.destroy());
  const { manager } = source;
  await manager.insert(User, { id: 1, name: "Ada" });
  await manager.insert(Payment, { id: 1, cents: 500, at: new Date(AT) });
  await manager.insert(Refund, { id: 2, cents: 500, at: new Date(AT) });
  const load = (entity, id) => () => manager.findOneByOrFail(entity, { id });
  const classes = { Payment: { class: Payment, fromJSON: (json) => Object.assign(new Payment(), json) } };
  const uses = { "call signed()": (payment) => payment.signed() };
  return [
    ...named("TypeORM", {
      entity: load(Payment, 1),
      "entity with a lazy relation": load(User, 1),
      QueryFailedError: () => thrownBy(() => manager.insert(User, { id: 1, name: "Bob" })),
    }),
    ...named("TypeORM registered", { entity: load(Payment, 1), "entity's child": load(Refund, 2) }, { classes, uses }),
  ];
}

/** The driver exports neither class, and creates their instances only from a server's messages. */
function postgresSamples(): Sample[] {
  const source = (file) => require(join(LIBRARIES.directory, "node_modules", "postgres", "src", file));
  const [Result, { PostgresError }] = [source("result.js").default, source("errors.js")];
  const result = (command, rows) => Object.assign(new Result(), rows, { command, count: rows.length });
  const violation = { message: "duplicate key", code: "23505", severity: "ERROR", constraint_name: "orders_pkey" };
  return named("postgres.js", {
    rows: () => result("SELECT", [{ id: 1, at: new Date(AT), note: null }]),
    "empty update": () => result("UPDATE", []),
    PostgresError: () => new PostgresError(violation),
  });
}

async function axiosSamples(resources: AsyncDisposableStack): Promise<Sample[]> {
  const server = createServer(({ url }, response) => {
    response.sendDate = false;
    response.writeHead(Number(url?.slice(1)), { "content-type": "application/json", connection: "close" });
    response.end('{"reason":"declined"}');
  });
  await once(resources.use(server).listen(0, "127.0.0.1"), "listening");
  const client = require("axios").create({ baseURL: `http://127.0.0.1:${server.address().port}`, proxy: false });
  const untimed = (response) => Object.assign(response, { duration: 1 });
  return named("axios", {
    response: async () => untimed(await client.get("/200")),
    headers: async () => (await client.get("/200")).headers,
    AxiosError: () => thrownBy(() => client.get("/402")).then((error) => (untimed(error.response), error)),
  });
}

function zodSamples(): Sample[] {
  const rows = z.array(z.object({ price: z.number() }));
  return named("zod", {
    "failed parse": () => rows.safeParse([{}]),
    ...sized("ZodError", (size) => rows.parse(listOf(size, () => ({})))),
  });
}

function decimalSamples(): Sample[] {
  const Exact = Decimal.clone({ precision: 40 });
  const digits = "123456.123456789012345678";
  const entries = Object.entries({ Decimal, Exact, PrismaDecimal });
  const classes = Object.fromEntries(
    entries.map(([name, type]) => [name, { class: type, fromJSON: (json) => new type(json) }]),
  );
  const registered = { classes, uses: { "add 1": (number) => String(number.plus(1)) } };
  const row = () => ({ id: 1n, total: new PrismaDecimal("7.5"), at: new Date(AT), file: Uint8Array.of(1), note: null });
  const duplicate = () => {
    const meta = { modelName: "Order", target: ["email"], driverAdapterError: new Error("duplicate") };
    return new PrismaClientKnownRequestError("taken", { code: "P2002", clientVersion: "7", meta });
  };
  return [
    ...named("decimal.js", { Decimal: () => new Decimal(digits) }),
    ...named(
      "decimal.js registered",
      { Decimal: () => new Decimal(digits), clone: () => new Exact(digits) },
      registered,
    ),
    ...named("Prisma", { row, PrismaClientKnownRequestError: duplicate }),
    ...named("Prisma registered", { row }, { classes }),
  ];
}

function timeSamples(): Sample[] {
  const time = () => DateTime.fromISO(AT, { zone: "America/New_York" });
  const temporal = {
    PlainDate: () => Temporal.PlainDate.from("2030-02-02"),
    ZonedDateTime: () => Temporal.Instant.from(AT).toZonedDateTimeISO("America/New_York"),
  };
  const classes = {
    DateTime: {
      class: DateTime,
      toJSON: (each) => ({ at: each.toISO(), zone: each.zoneName }),
      fromJSON: ({ at, zone }) => DateTime.fromISO(at, { zone }),
    },
    PlainDate: { class: Temporal.PlainDate, fromJSON: (json) => Temporal.PlainDate.from(json) },
    ZonedDateTime: { class: Temporal.ZonedDateTime, fromJSON: (json) => Temporal.ZonedDateTime.from(json) },
  };
  return [
    ...named("Luxon", {
      DateTime: time,
      Duration: () => Duration.fromISO("P2D"),
      Interval: () => Interval.after(time(), 1_000),
    }),
    ...named("Luxon registered", { DateTime: time }, { classes }),
    ...named("Temporal", {
      ...temporal,
      "row with a Duration": () => ({ id: 1, wait: Temporal.Duration.from("P2D") }),
    }),
    ...named("Temporal registered", temporal, { classes }),
  ];
}

/** `LIBRARIES` must be installed. */
export async function loadSamples(resources: AsyncDisposableStack): Promise<Sample[]> {
  return [
    ...mongooseSamples(),
    ...sequelizeSamples(),
    ...(await typeormSamples(resources)),
    ...postgresSamples(),
    ...(await axiosSamples(resources)),
    ...zodSamples(),
    ...decimalSamples(),
    ...timeSamples(),
  ];
}
