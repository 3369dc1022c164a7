import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { PassThrough } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { after, describe, test } from 'node:test'
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import { type Adapter, createHandler, DelayedError, type Job, once, PermanentError } from '@redrive/node'
import { fromDrizzle, fromKysely, fromPrisma, fromTypeOrm } from '@redrive/node'
import { sql as drizzleSql } from 'drizzle-orm'
import { drizzle as drizzlePg } from 'drizzle-orm/node-postgres'
import { integer, pgTable } from 'drizzle-orm/pg-core'
import { drizzle as drizzlePostgres } from 'drizzle-orm/postgres-js'
import type { Knex } from 'knex'
import { CamelCasePlugin, Kysely, ParseJSONResultsPlugin, PostgresDialect, sql as kyselySql } from 'kysely'
import pg from 'pg'
import postgres from 'postgres'
import { connectable, defer, Subject } from 'rxjs'
import { Webhook } from 'standardwebhooks'
import { DataSource, type EntityManager, EntitySchema } from 'typeorm'
import { jobs, knex, prisma, url } from './app.js'
import { fromKnex } from './with-knex.js'

const newPool = () => new pg.Pool({ connectionString: url, max: 4, allowExitOnIdle: true }).on('error', () => {})
const [admin, kyselyPool] = [newPool(), newPool()]
await admin.query('CREATE TABLE redrive_handled (id text PRIMARY KEY); CREATE TABLE orders (id int, receipt text)')

const orders = pgTable('orders', { id: integer() })
const [drizzle, drizzleJs] = [drizzlePg(newPool()), drizzlePostgres(postgres(url, { max: 4 }))]
const plugins = [new CamelCasePlugin(), new ParseJSONResultsPlugin()]
const kysely = new Kysely<{ orders: { id: number } }>({ dialect: new PostgresDialect({ pool: kyselyPool }), plugins })
const Order = new EntitySchema<{ id: number }>({ name: 'orders', columns: { id: { type: 'int', primary: true } } })
const typeOrm = await new DataSource({ type: 'postgres', url, poolSize: 4, entities: [Order] }).initialize()

let lastId = 0
const newJob = () => ({ id: randomUUID(), type: 'job', data: ++lastId }) as Job<number>
const newKey = () => ({ tenant: 'acme', key: randomUUID() })
const count = async (id: number) => (await admin.query('SELECT FROM orders WHERE id = $1', [id])).rowCount
const untilNotDelayed = (attempt: () => Promise<void>): Promise<void> =>
  attempt().catch((error) => (error instanceof DelayedError ? untilNotDelayed(attempt) : Promise.reject(error)))

/** Return the name under which the handler reports a job's error. */
async function reportedName(job: () => PromiseLike<unknown>) {
  const [secret, body, at] = [`whsec_${'a'.repeat(32)}`, JSON.stringify({ type: 'job', tenant: 'acme', data: null }), new Date()]
  const id = randomUUID()
  const signature = new Webhook(secret).sign(id, at, body)
  const headers = { 'webhook-id': id, 'webhook-timestamp': String(Math.floor(+at / 1000)), 'webhook-signature': signature }
  const handler = createHandler({ secret, jobs: { job: async () => void (await job()) }, onError() {} })
  const response = await handler.fetch(new Request('http://127.0.0.1/', { method: 'POST', headers, body }))
  return JSON.parse(await response.text()).error.name as string
}

/** `pool` gives the other functions the type of the library's transactions, so this also tests the inference. */
function testLibrary<Tx extends object>(
  name: string,
  client: object,
  pool: () => Adapter<Tx>,
  library: {
    fix: string
    begin: (run: (tx: NoInfer<Tx>) => Promise<void>) => Promise<unknown>
    adapt: (tx: NoInfer<Tx>) => Adapter<unknown>
    insert: (tx: NoInfer<Tx>, id: number) => PromiseLike<unknown>
  },
) {
  const { fix, begin, adapt, insert } = library
  const rollBack = (run: (tx: Tx) => Promise<unknown>) => assert.rejects(begin((tx) => run(tx).then(() => assert.fail('undo'))), /undo/)

  describe(name, () => {
    test("publish, publishMany and cancel follow the application's transaction", async () => {
      const [id, first, second] = [++lastId, newKey(), newKey()]
      const [data, at] = [{ snake_case: "$1 ? é😀'\\" }, new Date(Date.now() + 86_400_000)]
      async function order(tx: Tx) {
        await insert(tx, id)
        const one = await jobs.publish(adapt(tx), 'job', data, { ...first, at })
        const many = await jobs.publishMany(adapt(tx), [{ type: 'job', data, ...second }])
        assert.deepEqual([one, ...many].map(({ decided }) => decided), ['created', 'created'])
      }
      await rollBack(order)
      assert.equal(await count(id), 0)
      await begin(order)
      assert.equal(await count(id), 1)
      assert.equal((await jobs.publish(admin, 'job', data, first)).decided, 'duplicate')

      await rollBack((tx) => jobs.cancel(adapt(tx), first))
      await begin(async (tx) => assert.equal((await jobs.cancel(adapt(tx), first)).cancelled, 1))
      assert.deepEqual(await jobs.cancel(pool(), first), { cancelled: 0, running: 0, finished: 1 })
    })

    test("once commits a job's changes and its next job together, and only once", async () => {
      const [job, next] = [newJob(), newKey()]
      const run = (last: () => unknown) =>
        once(pool(), async (_, tx) => {
          assert.equal((await jobs.publish(adapt(tx), 'job', null, next)).decided, 'created')
          await assert.rejects(once(admin, () => {})(job), DelayedError)
          return [insert(tx, job.data), last()]
        })(job)
      await assert.rejects(run(async () => assert.fail('undo')), /undo/)
      assert.equal(await count(job.data), 0)
      await run(() => {})
      await run(assert.fail)
      assert.equal(await count(job.data), 1)
      assert.equal((await jobs.publish(admin, 'job', null, next)).decided, 'duplicate')
    })

    test('a branch of Promise.all that outlives its failed job writes nothing', async () => {
      // The job fails at different points between two writes.
      for (let turns = 0; turns < 10; turns++) {
        const job = newJob()
        let writes: Promise<void> | undefined
        async function keepWriting(tx: Tx) {
          for (let written = 0; written < 200; written++) await insert(tx, job.data)
        }
        async function fail() {
          for (let turn = 0; turn < turns; turn++) await nextTurn()
          assert.fail('undo')
        }
        await assert.rejects(once(pool(), (_, tx) => Promise.all([(writes = keepWriting(tx)), fail()]))(job), /undo/)
        await writes?.catch(() => {})
        assert.equal(await count(job.data), 0)
      }
    })

    test('a nested once on the same pool is refused', async () => {
      const step = once(pool(), () => {})
      await assert.rejects(once(pool(), () => step(newJob()))(newJob()), { name: 'PermanentError', message: /same pool/ })
    })

    test('a swallowed SQL error fails the job', async () => {
      const job = newJob()
      await assert.rejects(once(pool(), (_, tx) => adapt(tx).query('SELECT 1 / 0', []).catch(() => {}))(job))
      await once(pool(), (_, tx) => insert(tx, job.data))(job)
      assert.equal(await count(job.data), 1)
    })

    test('SQL errors are reported with their codes', async () => {
      for (const [text, code] of [['SELECT missing', '42703'], ['SELECT 1 / 0', '22012']] as const) {
        assert.match(await reportedName(() => pool().query(text, [])), new RegExp(`^\\w+\\.${code}$`))
      }
    })

    test('a lost connection fails the attempt, and the retry runs', async () => {
      const job = newJob()
      const disconnect = (tx: Tx) => adapt(tx).query('SELECT pg_terminate_backend(pg_backend_pid())', [])
      const isRetried = (error: unknown) => !(error instanceof PermanentError)
      await assert.rejects(once(pool(), (_, tx) => insert(tx, job.data).then(() => disconnect(tx)))(job), isRetried)
      await untilNotDelayed(() => once(pool(), (_, tx) => insert(tx, job.data))(job))
      assert.equal(await count(job.data), 1)
    })

    test('a burst of jobs that need a second connection holds half of the pool', async () => {
      let [running, peak, reachHalf] = [0, 0, () => {}]
      const half = new Promise<void>((resolve) => (reachHalf = resolve))
      async function readThroughPool() {
        peak = Math.max(peak, ++running)
        if (running === 2) reachHalf()
        await half
        await pool().query('SELECT 1', [])
        running -= 1
      }
      await Promise.all(Array.from({ length: 8 }, newJob).map((job) => untilNotDelayed(() => once(pool(), readThroughPool)(job))))
      assert.equal(peak, 2)
    })

    test('an object without its adapter is refused before it writes', async () => {
      const [key, refusal] = [newKey(), (error: unknown) => error instanceof TypeError && error.message.includes(fix)]
      async function refuses(db: object) {
        await assert.rejects(jobs.publish(db as never, 'job', null, key), refusal)
        await assert.rejects(jobs.cancel(db as never, key), refusal)
      }
      await refuses(client)
      await begin(refuses)
      await assert.rejects(async () => once(client as never, () => {})(newJob()), refusal)
      assert.equal((await jobs.publish(admin, 'job', null, key)).decided, 'created')
    })
  })
}

describe('ORMs', { timeout: 300_000 }, () => {
  after(() => Promise.all([prisma.$disconnect(), drizzleJs.$client.end(), typeOrm.destroy(), knex.destroy()]))

  testLibrary('Prisma', prisma, () => fromPrisma(prisma, { poolSize: 4 }), {
    fix: 'fromPrisma',
    begin: (run) => prisma.$transaction(run, { timeout: 120_000, maxWait: 120_000 }),
    adapt: (tx) => fromPrisma(tx),
    insert: (tx, id) => tx.order.create({ data: { id } }),
  })
  testLibrary('Drizzle with pg', drizzle, () => fromDrizzle(drizzle, drizzleSql), {
    fix: 'fromDrizzle',
    begin: (run) => drizzle.transaction(run),
    adapt: (tx) => fromDrizzle(tx, drizzleSql),
    insert: (tx, id) => tx.insert(orders).values({ id }),
  })
  testLibrary('Drizzle with postgres.js', drizzleJs, () => fromDrizzle(drizzleJs, drizzleSql), {
    fix: 'fromDrizzle',
    begin: (run) => drizzleJs.transaction(run),
    adapt: (tx) => fromDrizzle(tx, drizzleSql),
    insert: (tx, id) => tx.insert(orders).values({ id }),
  })
  testLibrary('Kysely', kysely, () => fromKysely(kysely, kyselySql, { pool: kyselyPool }), {
    fix: 'fromKysely',
    begin: (run) => kysely.transaction().execute(run),
    adapt: (tx) => fromKysely(tx, kyselySql),
    insert: (tx, id) => tx.insertInto('orders').values({ id }).execute(),
  })
  testLibrary('TypeORM', typeOrm, () => fromTypeOrm(typeOrm), {
    fix: 'fromTypeOrm',
    begin: (run) => typeOrm.transaction(run),
    adapt: (tx) => fromTypeOrm(tx),
    insert: (tx, id) => tx.insert(Order, { id }),
  })
  testLibrary("the manual's adapter for Knex", knex, () => fromKnex(knex, 4), {
    fix: 'adapt(',
    begin: (run) => knex.transaction(run),
    adapt: (tx) => fromKnex(tx),
    insert: (tx, id) => tx('orders').insert({ id }),
  })

  test("a job that ends Knex's transaction is dead-lettered", async () => {
    for (const end of ['commit', 'rollback'] as const) {
      for (const finish of [() => {}, () => assert.fail('undo')]) {
        await assert.rejects(once(fromKnex(knex, 4), async (_, tx) => (await (tx as Knex.Transaction)[end](), finish()))(newJob()), PermanentError)
      }
    }
  })

  test('a job that fails while TypeORM has a savepoint leaves no transaction open', async () => {
    const job = newJob()
    const attempt = once(fromTypeOrm(typeOrm), async (_, tx) => {
      await tx.insert(Order, { id: job.data })
      await tx.queryRunner!.startTransaction()
      assert.fail('undo')
    })
    await assert.rejects(attempt(job), /undo/)
    await once(fromTypeOrm(typeOrm), () => {})(newJob())
    assert.equal(await count(job.data), 0)
  })

  test("a job that returns with TypeORM's nested transaction open fails, and leaves no transaction open", async () => {
    const job = newJob()
    const run = (nest: (tx: EntityManager) => unknown) =>
      once(fromTypeOrm(typeOrm), (_, tx) => tx.insert(Order, { id: job.data }).then(() => nest(tx)))(job)
    await assert.rejects(run((tx) => tx.queryRunner!.startTransaction()), /nested transaction/)
    await assert.rejects(run((tx) => void tx.transaction(() => new Promise(() => {}))), /nested transaction/)
    await once(fromTypeOrm(typeOrm), () => {})(newJob())
    assert.equal(await count(job.data), 0)
    await run((tx) => tx.transaction(async () => {}))
    assert.equal(await count(job.data), 1)
  })

  test("once refuses an ORM's single connection, which publish accepts", async (t) => {
    const [client, runner] = [await admin.connect(), typeOrm.createQueryRunner()]
    t.after(() => (client.release(), runner.release()))
    async function check(adapter: Adapter<object>) {
      assert.throws(() => once(adapter, () => {}), /single connection/)
      assert.equal((await jobs.publish(adapter, 'job', null, newKey())).decided, 'created')
    }
    for (const options of [{}, { poolSize: 10 }]) {
      await check(fromDrizzle(drizzlePg(client), drizzleSql, options))
      await check(fromTypeOrm(runner.manager, options))
      await prisma.$transaction((tx) => check(fromPrisma(tx, options)), { timeout: 120_000, maxWait: 120_000 })
      await drizzle.transaction((tx) => check(fromDrizzle(tx, drizzleSql, options)))
      await drizzleJs.transaction((tx) => check(fromDrizzle(tx, drizzleSql, options)))
    }
  })

  test('connections that are lost as a transaction begins do not use up the pool', async () => {
    const [pool, job] = [newPool(), newJob()]
    const run = once(fromDrizzle(drizzlePg(pool), drizzleSql), (_, tx) => tx.insert(orders).values({ id: job.data }))
    for (let lost = 0; lost < 6; lost++) {
      pool.once('acquire', (client) => (client as unknown as pg.Client).connection.stream.destroy())
      await assert.rejects(run(job))
    }
    await run(job)
    assert.deepEqual([await count(job.data), pool.totalCount], [1, pool.idleCount])
  })

  test("the manual's Prisma recipe publishes and runs a job", async () => {
    const { receipt } = await import('./with-prisma.js')
    await receipt({ ...newJob(), data: { order: 1001 } })
    assert.deepEqual(await prisma.order.findUnique({ where: { id: 1001 } }), { id: 1001, receipt: 'sent' })
  })

  test("the errors of Prisma's models are reported with their codes", async () => {
    await admin.query('CREATE UNIQUE INDEX ON orders (id) WHERE id = -1; INSERT INTO orders VALUES (-1)')
    await admin.query('ALTER TABLE orders ADD CHECK (id <> -2)')
    const names = await Promise.all([
      reportedName(() => prisma.order.create({ data: { id: -1 } })),
      reportedName(() => prisma.order.delete({ where: { id: -3 } })),
      reportedName(() => prisma.order.create({ data: { id: -2 } })),
    ])
    assert.deepEqual(names, ['P2002', 'P2025', '23514'].map((code) => `PrismaClientKnownRequestError.${code}`))
  })

  test("Prisma's array transactions stay in the job's transaction, at any depth", async () => {
    for (const client of [prisma, prisma.$extends({}) as unknown as typeof prisma]) {
      const [job, key] = [newJob(), newKey()]
      const data = { id: job.data }
      const run = (last: () => unknown) =>
        once(fromPrisma(client, { poolSize: 4 }), async (_, tx) => {
          const results = await tx.$transaction([tx.order.create({ data }), tx.order.count({ where: data })])
          assert.deepEqual(results, [{ ...data, receipt: null }, 1])
          await assert.rejects(tx.$transaction([tx.order.create({ data }), tx.$executeRaw`SELECT 1 / 0`]))
          await tx.$transaction(async (nested) => {
            await nested.$transaction([nested.order.create({ data })])
            assert.equal((await jobs.publish(fromPrisma(nested), 'job', null, key)).decided, 'created')
          })
          last()
        })(job)
      await assert.rejects(run(() => assert.fail('undo')), /undo/)
      assert.equal(await count(job.data), 0)
      await run(() => {})
      assert.equal(await count(job.data), 2)
    }
  })

  test("a job outlasts Prisma's transaction timeout", async () => {
    const job = newJob()
    await once(fromPrisma(prisma, { poolSize: 4 }), async (_, tx) => {
      await tx.$transaction([tx.order.count()])
      await sleep(5200)
      await tx.order.create({ data: { id: job.data } })
    })(job)
    assert.equal(await count(job.data), 1)
  })

  test("TypeORM's query runner needs its adapter too", async (t) => {
    const [runner, key] = [typeOrm.createQueryRunner(), newKey()]
    t.after(() => runner.release())
    await runner.startTransaction()
    await assert.rejects(jobs.publish(runner, 'job', null, key), /fromTypeOrm/)
    await jobs.publish(fromTypeOrm(runner), 'job', null, key)
    await runner.rollbackTransaction()
    assert.equal((await jobs.publish(admin, 'job', null, key)).decided, 'created')
  })

  test('a returned query that has not run fails the job', async () => {
    await assert.rejects(once(fromKysely(kysely, kyselySql, { poolSize: 4 }), (_, tx) => tx.deleteFrom('orders'))(newJob()), /execute/)
    await assert.rejects(once(fromTypeOrm(typeOrm), (_, tx) => [tx.createQueryBuilder().delete().from(Order)])(newJob()), /execute/)
  })

  test('a job that returns an uncalled once function or a generator fails', async () => {
    const run = (result: unknown) => once(admin, () => result)(newJob())
    await assert.rejects(run(once(admin, () => {})), /without calling/)
    await assert.rejects(run((function* () {})()), /generator/)
    await assert.rejects(run((async function* () {})()), /generator/)
    await run(class Model {}) // A finished query can return a function.
  })

  test('a returned Observable runs to its end, and its error fails the job', async () => {
    const job = newJob()
    const run = (last: () => unknown) =>
      once(fromTypeOrm(typeOrm), (_, tx) => defer(() => tx.insert(Order, { id: job.data }).then(last)))(job)
    await assert.rejects(run(() => assert.fail('undo')), /undo/)
    await run(() => {})
    assert.equal(await count(job.data), 1)
  })

  test("a returned Observable that has already started, like that of NestJS's emit(), runs once", async () => {
    let runs = 0
    const emitted = connectable(defer(async () => ++runs), { connector: () => new Subject(), resetOnDisconnect: false })
    emitted.connect()
    await once(admin, () => emitted)(newJob())
    assert.equal(runs, 1)
  })

  test('a job that returns an unfinished pipe is dead-lettered', async () => {
    const run = (result: unknown) => once(admin, () => result)(newJob())
    await assert.rejects(run(new PassThrough().pipe(new PassThrough())), PermanentError)
    const [logger, target] = [new PassThrough(), new PassThrough().resume()]
    logger.pipe(new PassThrough())
    await run(logger) // winston's methods return the logger, which is piped to its transports.
    await run(pipeline(new PassThrough().end('text'), target).then(() => target))
  })

  test('once does not guess the size of a pool', () => {
    const pools: Adapter<object>[] = [fromPrisma(prisma), fromKysely(kysely, kyselySql), fromTypeOrm(typeOrm.manager)]
    for (const pool of pools) assert.throws(() => once(pool, () => {}), /poolSize/)
  })
})

// This ledger has no queue depth limit, whose check would conflict.
test('publishes with recipients do not conflict at SERIALIZABLE', async () => {
  await jobs.publish(admin, 'job', {}, newKey())
  const clients = [await admin.connect(), await admin.connect()]
  try {
    for (const client of clients) await client.query('BEGIN ISOLATION LEVEL SERIALIZABLE')
    for (const client of [...clients, ...clients]) await jobs.publish(client, 'job', {}, newKey())
    for (const client of clients) assert.equal((await client.query('COMMIT')).command, 'COMMIT')
  } finally {
    for (const client of clients) client.release(true)
  }
})

// Prisma 8 needs Node.js 22, so this object has only the members by which its clients and transactions are recognised.
test('Prisma 8 is referred to its recipe', async () => {
  const db = { nativeEnums: {}, query: () => assert.fail('query() takes a plan, not text') } as never
  assert.throws(() => fromPrisma(db), /fromPrisma8/)
  assert.throws(() => once(db, () => {}), /fromPrisma8/)
  await assert.rejects(jobs.publish(db, 'job', null, newKey()), /fromPrisma8/)
})

// Compiled, but never run.
export function mistakes() {
  // @ts-expect-error no adapter
  jobs.publish(typeOrm.manager, 'job', null, newKey())
  // @ts-expect-error the other library's tag
  fromKysely(kysely, drizzleSql)
  // @ts-expect-error unknown model
  once(fromPrisma(prisma), (_, tx) => tx.invoice)
  // @ts-expect-error unknown column
  once(fromDrizzle(drizzle, drizzleSql), (_, tx) => tx.insert(orders).values({ total: 1 }))
  // @ts-expect-error unknown table
  once(fromKysely(kysely, kyselySql), (_, tx) => tx.deleteFrom('invoices'))
  // @ts-expect-error unknown method
  once(fromTypeOrm(typeOrm), (_, tx) => tx.initialize())
}
