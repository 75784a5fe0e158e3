/** The tables that the bank and the wallet service each keep. All balances start at 0. */
export const ACCOUNTS = 500;

export const SCHEMA = `
  create table accounts (id int primary key, cents int not null default 0);
  insert into accounts select generate_series(0, ${ACCOUNTS - 1});
  create table entries (transfer int, cents int)`;

/** Not idempotent, so a call that runs twice leaves two entries. */
export async function book(sql, { transfer, cents }) {
  await sql.query(
    "with entry as (insert into entries values ($1, $2)) update accounts set cents = cents + $2 where id = $3",
    [transfer, cents, transfer % ACCOUNTS],
  );
}
