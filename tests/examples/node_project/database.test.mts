import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { once as nextEvent } from 'node:events'
import { after, describe, test } from 'node:test'
import { type Connection, createHandler, DelayedError, type Job, once, PermanentError, Publisher } from '@redrive/node'
import pg from 'pg'
import postgres from 'postgres'
import postgres3 from 'postgres3'
import { Webhook } from 'standardwebhooks'

const { DATABASE_URL = '', POOLER_URL = '' } = process.env
const admin = new pg.Pool({ connectionString: DATABASE_URL, allowExitOnIdle: true })
await admin.query('CREATE TABLE redrive_handled (id text PRIMARY KEY); CREATE TABLE effects (id text)')
const jobs = new Publisher({ schema: 'queue', destination: 'jobs' })
const pools = {
  pg: new pg.Pool({ connectionString: DATABASE_URL, max: 2 }),
  'pg with a pooler': new pg.Pool({ connectionString: POOLER_URL, max: 2 }),
  'postgres.js': postgres(DATABASE_URL, { max: 2, transform: postgres.camel }),
  'postgres.js with a pooler': postgres(POOLER_URL, { max: 2, prepare: false, transform: postgres.pascal }),
  'postgres.js 3': postgres3(DATABASE_URL, { max: 2, transform: postgres3.camel }),
}

const newJob = (): Job => ({ id: randomUUID(), type: 'job', version: null, tenant: 'acme', data: null })
const newKey = () => ({ tenant: 'acme', key: randomUUID() })
const execute = async (db: Connection, text: string, ...values: string[]) =>
  'unsafe' in db ? db.unsafe(text, values) : (await db.query(text, values)).rows
const write = (job: Job, db: Connection) => execute(db, 'INSERT INTO effects VALUES ($1)', job.id)
const effects = async (job: Job) => (await execute(admin, 'SELECT FROM effects WHERE id = $1', job.id)).length

for (const [name, pool] of Object.entries(pools)) {
  const deduplicated = (run: (job: Job, db: Connection) => unknown) => once<unknown, Connection>(pool, run)

  describe(name, { timeout: 120_000 }, () => {
    after(() => ('begin' in pool ? pool.end({ timeout: 0 }) : pool.end()))

    test('payloads and keys equal those of plain SQL', async () => {
      for (const data of [{ snake_case: [1.5, null], camelCase: "é😀\0'\\" }, [1, 2], '{"a":1}', '', 0, false, null]) {
        const key = [randomUUID(), 1, '1', [true]]
        const { eventId } = await jobs.publish(pool, 'job', data, { tenant: 'acme', key })
        const plain = "SELECT event_id, decided FROM queue.publish('job', $1, $2, 'acme', destination => 'jobs')"
        const rows = await execute(admin, plain, JSON.stringify(data), JSON.stringify(key))
        assert.deepEqual(rows, [{ event_id: eventId, decided: 'duplicate' }])
      }
    })

    test('every option reaches the ledger', async () => {
      const [at, occurredAt] = [new Date(Date.now() + 86_400_000), new Date(1e12)]
      const options = { ...newKey(), at, occurredAt, version: 3, channels: ['a', 'b'], scope: 'eu', contentType: 'image/png' }
      await jobs.publish(pool, 'job', new Uint8Array([255, 0]), { ...options, sequence: name, onDead: 'block' })
      const plain = `SELECT decided FROM queue.publish('job', NULL, to_json($1::text), 'acme', 'eu', 'image/png',
        body => '\\xff00', version => 3, channels => '{a,b}', destination => 'jobs')`
      assert.deepEqual(await execute(admin, plain, options.key), [{ decided: 'duplicate' }])
      const stored = 'SELECT scope, occurred_at::float FROM queue.event ORDER BY event_seq DESC LIMIT 1'
      assert.deepEqual(await execute(admin, stored), [{ scope: 'eu', occurred_at: 1e15 }])
      for (const timing of [{ at }, { delay: 86_400_000 }, { delay: '24 hours' }]) {
        await jobs.publish(pool, 'job', {}, { ...newKey(), ...timing })
        const { rows } = await admin.query('SELECT available_at FROM queue.delivery_state ORDER BY seq DESC LIMIT 1')
        assert.ok(Math.abs(rows[0].available_at / 1000 - at.getTime()) < 3_600_000)
      }
      const elsewhere = new Publisher({ schema: 'queue', environment: 'elsewhere' })
      await assert.rejects(elsewhere.publish(pool, 'job', {}, newKey()), { code: 'RD002' })
    })

    test('SQL errors are named by class and SQLSTATE', async () => {
      const [secret, now] = [`whsec_${'a'.repeat(32)}`, new Date()]
      const { fetch } = createHandler({ secret, jobs: { job: ({ data }) => execute(pool, String(data)) }, onError() {} })
      for (const [data, code] of [['SELECT missing', '42703'], ['TABLE missing', '42P01']]) {
        const body = JSON.stringify({ type: 'job', data })
        const headers = {
          'webhook-id': 'id',
          'webhook-timestamp': String(Math.floor(now.getTime() / 1000)),
          'webhook-signature': new Webhook(secret).sign('id', now, body),
        }
        const response = await fetch(new Request('http://127.0.0.1/', { method: 'POST', headers, body }))
        assert.equal(JSON.parse(await response.text()).error.name, `${'begin' in pool ? 'Postgres' : 'Database'}Error.${code}`)
      }
    })

    test('publish and cancel follow the transaction', async () => {
      const key = newKey()
      const rollBack = (run: (db: Connection) => Promise<unknown>) =>
        assert.rejects(deduplicated((_, db) => run(db).then(() => assert.fail('undo')))(newJob()), /undo/)
      await rollBack((db) => jobs.publish(db, 'job', 1, key))
      assert.equal((await jobs.publish(pool, 'job', 2, key)).decided, 'created')
      await assert.rejects(jobs.publish(pool, 'job', 3, key), { name: 'PublishError', code: 'conflict' })
      await rollBack((db) => jobs.cancel(db, key))
      assert.deepEqual(await jobs.cancel(pool, { ...key, reason: 'paid' }), { cancelled: 1, running: 0, finished: 0 })
    })

    test('a running duplicate is refused, and a finished one is skipped', async () => {
      const job = newJob()
      const otherInstance = deduplicated(write)
      const run = deduplicated(async (_, db) => {
        await write(job, db)
        await assert.rejects(otherInstance(job), DelayedError)
        await deduplicated(() => assert.rejects(run(job), DelayedError))(newJob()) // with the pool exhausted
      })
      for (const attempt of [run, run, otherInstance]) await attempt(job)
      assert.equal(await effects(job), 1)
    })

    const faults: Record<string, (db: Connection) => Promise<unknown>> = {
      'a swallowed SQL error': (db) => execute(db, 'SELECT 1 / 0').catch(() => {}),
      'a rollback by the job': (db) => execute(db, 'ROLLBACK'),
      'a connection lost during a query': (db) => execute(db, 'SELECT pg_terminate_backend(pg_backend_pid())'),
      'a connection lost between queries': async (db) => {
        const pid = String(Object.values((await execute(db, 'SELECT pg_backend_pid()'))[0]!))
        await execute(admin, 'SELECT pg_terminate_backend($1)', pid)
      },
    }
    for (const [fault, cause] of Object.entries(faults)) {
      if (name === 'postgres.js 3' && fault.includes('lost')) continue // tested below
      test(`${fault} fails the attempt, and the retry runs`, async () => {
        const job = newJob()
        const locks = "SELECT FROM pg_locks JOIN pg_database d ON d.oid = database WHERE locktype = 'advisory' AND datname = current_database()"
        const attempt = deduplicated((_, db) => write(job, db).then(() => cause(db)))(job)
        await assert.rejects(attempt, (error) => error instanceof PermanentError === fault.includes('rollback'))
        while ((await execute(admin, locks)).length);
        assert.equal(await effects(job), 0)
        await deduplicated(write)(job)
        assert.equal(await effects(job), 1)
      })
    }
  })
}

for (const isDuringQuery of [true, false]) {
  test(`postgres.js 3 sends nothing after losing its connection ${isDuringQuery ? 'during a query' : 'between queries'}`, async (t) => {
    const [pool, job] = [postgres3(DATABASE_URL, { max: 1 }), newJob()]
    t.after(() => pool.end({ timeout: 0 }))
    let lateWrite = (): unknown => undefined
    const attempt: Promise<void> = once(pool, async (_, sql) => {
      lateWrite = () => sql`INSERT INTO effects VALUES (${job.id})`
      const [row] = await sql`INSERT INTO effects VALUES (${job.id}) RETURNING pg_backend_pid() AS pid`
      await execute(isDuringQuery ? sql : admin, `SELECT pg_terminate_backend(${row!.pid})`)
      await attempt.catch(() => {})
    })(job)
    await assert.rejects(attempt, { code: 'CONNECTION_CLOSED' })
    assert.throws(lateWrite, /ended/)
    const retry = () => once(pool, write)(job)
    await retry().catch(retry) // The driver can report the old connection's error once more.
    assert.equal(await effects(job), 1)
  })
}

test('a full queue throws', async () => {
  await jobs.publish(admin, 'job', {}, { tenant: 'full', key: 1 })
  await assert.rejects(jobs.publish(admin, 'job', {}, { tenant: 'full', key: 2 }), { code: 'refused' })
})

test("a webhook reaches only its tenant's destinations, and an unsent job warns", async () => {
  const webhooks = new Publisher({ schema: 'queue' })
  for (const [tenant, count] of [['acme', 1], ['zenith', 0]] as const) {
    const { deliveries, warning } = await webhooks.publish(admin, 'order.paid', {}, { tenant, key: 1 })
    assert.deepEqual([deliveries.length, warning], [count, null])
  }
  const emitted = nextEvent(process, 'warning')
  const { warning } = await webhooks.publish(admin, 'job', {}, newKey())
  assert.equal((await emitted)[0].message, warning)
})

test('a delay without a unit is refused', async () => {
  for (const delay of ['5000', ' 1.5 ', '5:00', '']) {
    await assert.rejects(jobs.publish(admin, 'job', {}, { ...newKey(), delay }), TypeError)
  }
})

test('missing tenants, incomplete keys and unknown options are refused', async () => {
  const tenants = [undefined, null, ''].map((tenant) => ({ tenant }))
  const keys = [undefined, ['a', undefined], ['a', NaN], 2 ** 53].map((key) => ({ key }))
  for (const invalid of [...tenants, ...keys]) {
    const options = { ...newKey(), ...invalid } as never
    await assert.rejects(jobs.publish(admin, 'job', {}, options), TypeError)
    await assert.rejects(jobs.cancel(admin, options), TypeError)
  }
  await assert.rejects(jobs.publish(admin, 'job', {}, { ...newKey(), attempts: 3 } as never), /attempts/)
})
