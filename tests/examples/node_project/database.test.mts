import assert from 'node:assert/strict'
import { AsyncLocalStorage } from 'node:async_hooks'
import { randomUUID } from 'node:crypto'
import { once as nextEvent } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { after, describe, test } from 'node:test'
import { type Connection, createHandler, DelayedError, type Job, once, PermanentError, Publisher } from '@redrive/node'
import type { Publication, PublishOptions } from '@redrive/node'
import pg from 'pg'
import postgres from 'postgres'
import postgres3 from 'postgres3'
import { Webhook } from 'standardwebhooks'

const { DATABASE_URL = '', POOLER_URL = '' } = process.env
const admin = new pg.Pool({ connectionString: DATABASE_URL, allowExitOnIdle: true })
await admin.query('CREATE TABLE redrive_handled (id text PRIMARY KEY); CREATE TABLE effects (id text)')
await admin.query('CREATE TABLE other_handled (id text PRIMARY KEY)')
const jobs = new Publisher({ schema: 'queue', destination: 'jobs' })
const pools = {
  pg: new pg.Pool({ connectionString: DATABASE_URL, max: 4 }),
  'pg with a pooler': new pg.Pool({ connectionString: POOLER_URL, max: 4 }),
  'postgres.js': postgres(DATABASE_URL, { max: 4, transform: postgres.camel }),
  'postgres.js with a pooler': postgres(POOLER_URL, { max: 4, prepare: false, transform: postgres.pascal }),
  'postgres.js 3': postgres3(DATABASE_URL, { max: 4, transform: postgres3.camel }),
}

const newJob = (): Job => ({ id: randomUUID(), type: 'job', version: null, tenant: 'acme', data: null, attempt: 1, signal: new AbortController().signal })
const newKey = () => ({ tenant: 'acme', key: randomUUID() })
const execute = async (db: Connection, text: string, ...values: string[]) =>
  'unsafe' in db ? db.unsafe(text, values) : (await db.query(text, values)).rows
const write = (job: Job, db: Connection) => execute(db, 'INSERT INTO effects VALUES ($1)', job.id)
const effects = async (job: Job) => (await execute(admin, 'SELECT FROM effects WHERE id = $1', job.id)).length
const secret = `whsec_${'a'.repeat(32)}`

function signed(url: string, id: string, data: unknown, signal: AbortSignal | null = null, erasedAt?: string) {
  const [body, now] = [JSON.stringify({ tenant_erased_at: erasedAt, type: 'job', data }), new Date()]
  const headers = {
    'webhook-id': id,
    'webhook-timestamp': String(Math.floor(now.getTime() / 1000)),
    'webhook-signature': new Webhook(secret).sign(id, now, body),
  }
  return new Request(url, { method: 'POST', headers, body, signal })
}

/** Repeat a delayed job as redrive does, because a slow machine can exceed the wait for a turn. */
const untilNotDelayed = (attempt: () => Promise<void>): Promise<void> =>
  attempt().catch((error) => (error instanceof DelayedError ? untilNotDelayed(attempt) : Promise.reject(error)))

function deferred() {
  let resolve = () => {}
  const promise = new Promise<void>((settle) => (resolve = settle))
  return { promise, resolve }
}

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
      const instant = Temporal.Instant.fromEpochMilliseconds(at.getTime())
      const temporal = [{ at: instant }, { at: instant.toZonedDateTimeISO('Asia/Tokyo') }, { delay: Temporal.Duration.from({ hours: 24 }) }]
      for (const timing of [{ at }, { delay: 86_400_000 }, { delay: '24 hours' }, ...temporal]) {
        await jobs.publish(pool, 'job', {}, { ...newKey(), ...timing })
        const { rows } = await admin.query('SELECT available_at FROM queue.delivery_state ORDER BY seq DESC LIMIT 1')
        assert.ok(Math.abs(rows[0].available_at / 1000 - at.getTime()) < 3_600_000)
      }
      const elsewhere = new Publisher({ schema: 'queue', environment: 'elsewhere' })
      await assert.rejects(elsewhere.publish(pool, 'job', {}, newKey()), { code: 'RD002' })
    })

    test('a bigint in a key equals its text', async () => {
      const { tenant, key } = newKey()
      for (const id of [5n, 2n ** 63n - 1n]) {
        assert.equal((await jobs.publish(pool, 'job', {}, { tenant, key: [key, id] })).decided, 'created')
        assert.equal((await jobs.publish(pool, 'job', {}, { tenant, key: [key, String(id)] })).decided, 'duplicate')
      }
    })

    test('channels must be an array', async () => {
      await assert.rejects(jobs.publish(pool, 'job', {}, { ...newKey(), channels: 'a' as never }), { name: 'TypeError', message: /^channels/ })
    })

    test('a time of another type is refused, and the error names its option', async () => {
      const times = ['2030-01-01T00:00Z', 1e12, new Date(NaN), Temporal.PlainDateTime.from('2030-01-01')]
      const wrong = { at: times, occurredAt: times, delay: [5000n, NaN, new Date()], debounce: [5000n], maxWait: [{ seconds: 5 }] }
      for (const [option, values] of Object.entries(wrong)) {
        for (const value of values) {
          const publication = jobs.publish(pool, 'job', {}, { ...newKey(), [option]: value })
          await assert.rejects(publication, { name: 'TypeError', message: new RegExp(`^${option} `) })
        }
      }
    })

    test('publishMany equals publish, and keeps the order of its items', async () => {
      const options = { at: new Date(), occurredAt: new Date(1e12), version: 3, channels: ['a'], scope: 'eu', sequence: name }
      const items = [
        ...[{ b: "é😀\0'\\", a: [1.5] }, 'text', 0, null, undefined].map((data) => ({ data, delay: 1500 })),
        { data: new Uint8Array([255, 0]), contentType: 'image/png' },
        { data: Buffer.from('\ufeffé'), contentType: 'text/plain', onDead: 'block' as const, ...options },
      ].map((item) => ({ type: 'job', ...newKey(), ...item }))
      const results = await jobs.publishMany(pool, items)
      for (const [index, { type, data, ...rest }] of items.entries()) {
        assert.equal(results[index]?.decided, 'created')
        assert.deepEqual(await jobs.publish(pool, type, data, rest), { ...results[index], decided: 'duplicate' })
      }
    })

    test('SQL errors are named by class and SQLSTATE', async () => {
      const { fetch } = createHandler({ secret, jobs: { job: ({ data }) => execute(pool, String(data)) }, onError() {} })
      for (const [data, code] of [['SELECT missing', '42703'], ['TABLE missing', '42P01']]) {
        const response = await fetch(signed('http://127.0.0.1/', 'id', data))
        assert.equal(JSON.parse(await response.text()).error.name, `${'begin' in pool ? 'Postgres' : 'Database'}Error.${code}`)
      }
    })

    test("invalid input throws a TypeError, and the caller's other writes commit", async () => {
      const job = newJob()
      const events = [
        { data: 'x'.repeat(1_100_000) }, { channels: ['My Project'] }, { delay: -1 }, { delay: 'soon' }, { key: '' }, { sequence: '' },
        { tenant: ' acme' }, { scope: 'a\0' }, { version: 1.5 }, { destination: 'missing' },
      ]
      await deduplicated(async (_, db) => {
        await write(job, db)
        for (const event of events) {
          const { data, ...options } = { data: 'x', ...newKey(), ...event }
          const [valid, invalid] = [{ type: 'job', data: 1, ...newKey() }, { name: 'TypeError', code: /^22/ }]
          await assert.rejects(jobs.publish(db, 'job', data, options), invalid)
          await assert.rejects(jobs.publishMany(db, [valid, { type: 'job', data, ...options }]), invalid)
          assert.equal((await jobs.publishMany(db, [valid]))[0]?.decided, 'created')
        }
        await assert.rejects(jobs.cancel(db, { ...newKey(), reason: 'two\nlines' }), { name: 'TypeError', message: /reason/ })
      })(job)
      assert.equal(await effects(job), 1)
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
      const otherInstance = AsyncLocalStorage.bind(deduplicated(write))
      const run = deduplicated(async (_, db) => {
        await write(job, db)
        await assert.rejects(otherInstance(job), DelayedError)
      })
      for (const attempt of [run, run, otherInstance]) await attempt(job)
      assert.equal(await effects(job), 1)
    })

    test("a job's second call with the same ID and table is refused, also on a retry", async () => {
      const step = deduplicated(write)
      const secondSteps: [(job: Job) => unknown, number][] = [
        [deduplicated(write), 422],
        [(job) => step({ ...job, data: 2 }), 422],
        [once<unknown, Connection>(admin, write, { table: 'public.redrive_handled' }), 422],
        [once<unknown, Connection>(pool, write, { table: 'other_handled' }), 204],
        [(job) => deduplicated((_, db) => write(job, db))({ ...job, id: `${job.id}:2` }), 204],
      ]
      for (const [second, status] of secondSteps) {
        const job = newJob()
        const { fetch } = createHandler({ secret, jobs: { job: (received) => step(received).then(() => second(received)) }, onError() {} })
        const send = async () => (await fetch(signed('http://127.0.0.1/', job.id, null))).status
        assert.deepEqual([await send(), await send(), await effects(job)], [status, status, status === 204 ? 2 : 1])
      }
    })

    test("a job or step runs once after each of its tenant's erasures", async () => {
      const count = async () => (await execute(admin, 'SELECT FROM effects')).length
      const step = deduplicated(write)
      for (const run of [step, (job: Job) => step({ ...job, id: `${job.id}:2` })]) {
        const [id, runs, { fetch }] = [randomUUID(), [] as boolean[], createHandler({ secret, jobs: { job: run } })]
        for (const erasedAt of [undefined, undefined, '2026-01-01', '2026-01-01', '2026-01-02']) {
          const before = await count()
          assert.equal((await fetch(signed('http://127.0.0.1/', id, null, null, erasedAt))).status, 204)
          runs.push((await count()) > before)
        }
        assert.deepEqual(runs, [true, false, true, false, true])
      }
    })

    test('code that outlives its job may call once', async () => {
      const [next, finished] = [newJob(), deferred()]
      let later: Promise<void> | undefined
      await deduplicated(() => void (later = finished.promise.then(() => deduplicated(write)(next))))(newJob())
      finished.resolve()
      await later
      assert.equal(await effects(next), 1)
    })

    test('a nested call needs its own ID and another pool', async () => {
      for (const [innerPool, suffix, expected] of [[admin, '', [422, 0]], [pool, ':2', [422, 0]], [admin, ':2', [204, 1]]] as const) {
        const job = newJob()
        const inner = once<unknown, Connection>(innerPool, (_, db) => write(job, db))
        const outer = deduplicated((received) => inner({ ...received, id: received.id + suffix }))
        const { fetch } = createHandler({ secret, jobs: { job: outer }, onError() {} })
        assert.deepEqual([(await fetch(signed('http://127.0.0.1/', job.id, null))).status, await effects(job)], expected)
      }
    })

    test('a job that fails after its own COMMIT is not retried', async () => {
      for (const cause of [new Error('no mail server'), new DelayedError(1000)]) {
        const attempt = deduplicated((job, db) => write(job, db).then(() => execute(db, 'COMMIT')).then(() => Promise.reject(cause)))
        await assert.rejects(attempt(newJob()), { name: 'PermanentError', cause })
      }
    })

    test('returned queries run in the transaction', async () => {
      const insert = (job: Job, db: Connection, text = 'INSERT INTO effects VALUES ($1)') =>
        'unsafe' in db ? db.unsafe(text, [job.id]) : db.query(text, [job.id])
      const forms: ((job: Job, db: Connection) => unknown)[] = [
        (job, db) => insert(job, db, 'INSERT INTO effects VALUES ($1), ($1)'),
        (job, db) => [insert(job, db), insert(job, db)],
        async (job, db) => [insert(job, db), insert(job, db)],
        (job, db) => [1, 2].map(() => [insert(job, db)]),
        (job, db) => Promise.all([insert(job, db), insert(job, db)]),
      ]
      for (const form of forms) {
        const job = newJob()
        await deduplicated(form)(job)
        assert.equal(await effects(job), 2)
      }
      const job = newJob()
      const attempt = deduplicated((_, db) => [insert(job, db), insert(job, db, 'SELECT $1::text::int')])(job)
      await assert.rejects(attempt, { code: '22P02' })
      assert.equal(await effects(job), 0)
    })

    test('a failure in an array rolls back the later writes of its other entries', async () => {
      const job = newJob()
      let writes: Promise<unknown> | undefined
      const attempt = deduplicated((_, db) => [Promise.reject(new Error('undo')), (writes = write(job, db).then(() => write(job, db)))])
      await assert.rejects(attempt(job), /undo/)
      await writes
      assert.equal(await effects(job), 0)
    })

    test('a branch of Promise.all that outlives its failed job writes nothing', async () => {
      const [job, failed] = [newJob(), deferred()]
      let lateWrite: Promise<unknown> | undefined
      const attempt = deduplicated((_, db) =>
        Promise.all([Promise.reject(new Error('undo')), (lateWrite = failed.promise.then(() => write(job, db)))]),
      )
      await assert.rejects(attempt(job), /undo/)
      await deduplicated(async () => (failed.resolve(), assert.rejects(lateWrite!)))(newJob())
      assert.equal(await effects(job), 0)
    })

    test('a burst of jobs that need a second connection holds half of the pool', async () => {
      let [running, peak] = [0, 0]
      const half = deferred()
      async function readThroughPool(job: Job, db: Connection) {
        peak = Math.max(peak, ++running)
        if (running === 2) half.resolve()
        await half.promise
        await execute(pool, 'SELECT 1')
        await write(job, db)
        running -= 1
      }
      const burst = Array.from({ length: 30 }, newJob)
      await Promise.all(burst.map((job) => untilNotDelayed(() => deduplicated(readThroughPool)(job))))
      assert.equal(peak, 2)
      for (const job of burst) assert.equal(await effects(job), 1)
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

describe('a job that waits for its turn', { timeout: 120_000 }, () => {
  const pool = new pg.Pool({ connectionString: DATABASE_URL, max: 3, allowExitOnIdle: true })

  /** Hold the jobs' only connection, and return a function that releases it. */
  async function occupy() {
    const [started, released] = [deferred(), deferred()]
    const attempt = once(pool, () => (started.resolve(), released.promise))(newJob())
    await started.promise
    return () => (released.resolve(), attempt)
  }

  test('is delayed after five seconds, and its retry runs', async (t) => {
    const [job, run, release] = [newJob(), once(pool, write), await occupy()]
    t.mock.timers.enable({ apis: ['setTimeout'] })
    const attempt = run(job)
    t.mock.timers.tick(5000)
    t.mock.timers.reset()
    await assert.rejects(attempt, DelayedError)
    await release()
    assert.equal(await effects(job), 0)
    await run(job)
    assert.equal(await effects(job), 1)
  })

  for (const route of ['express', 'fetch']) {
    test(`does not start after its sender has left: ${route}`, async (t) => {
      const [job, run, release] = [newJob(), once(pool, write), await occupy()]
      const [arrived, closed, sender] = [deferred(), deferred(), new AbortController()]
      let attempt = Promise.resolve()
      const handler = createHandler({ secret, jobs: { job: (received) => (arrived.resolve(), (attempt = run(received))) } })
      const server = createServer((request, response) => handler.express(request, response.on('close', closed.resolve)))
      t.after(() => server.close().closeAllConnections())
      await nextEvent(server.listen(0, '127.0.0.1'), 'listening')
      const request = signed(`http://127.0.0.1:${(server.address() as AddressInfo).port}/`, job.id, null, sender.signal)
      const response = (route === 'fetch' ? handler.fetch : fetch)(request).catch(() => {})
      await arrived.promise
      sender.abort()
      if (route === 'express') await closed.promise
      await Promise.all([assert.rejects(attempt, DelayedError), release(), response])
      assert.equal(await effects(job), 0)
      await run(job)
      assert.equal(await effects(job), 1)
    })
  }
})

test('long jobs of one type leave a connection to the other types', async () => {
  const pool = new pg.Pool({ connectionString: DATABASE_URL, allowExitOnIdle: true })
  const released = deferred()
  const report = once(pool, (job, db) => released.promise.then(() => write(job, db)))
  const reports = Array.from({ length: 6 }, () => ({ ...newJob(), type: 'report' }))
  const receipts = [newJob(), newJob()]
  const backlog = Promise.all(reports.map((job) => untilNotDelayed(() => report(job))))
  try {
    for (const job of receipts) await once(pool, write)(job)
    assert.equal(pool.totalCount, 5)
  } finally {
    released.resolve()
    await backlog
  }
  for (const job of [...reports, ...receipts]) assert.equal(await effects(job), 1)
})

test('savepoints and nested transactions of postgres.js commit with the job, and rollback() fails it', async (t) => {
  const [pool, job] = [postgres(DATABASE_URL), newJob()]
  t.after(() => pool.end({ timeout: 0 }))
  await assert.rejects(once(pool, (_, sql) => write(job, sql).then(() => sql.rollback()))(job))
  await once(pool, async (_, sql) => {
    await sql.savepoint((inner) => [inner`INSERT INTO effects VALUES (${job.id})`])
    await sql.begin((inner) => [inner`INSERT INTO effects VALUES (${job.id})`])
  })(job)
  assert.equal(await effects(job), 2)
})

test('a pool of one runs its jobs in turn, with a warning', async (t) => {
  const pool = new pg.Pool({ connectionString: DATABASE_URL, max: 1, allowExitOnIdle: true })
  const [burst, warn] = [[newJob(), newJob()], t.mock.method(process, 'emitWarning', () => {})]
  await Promise.all(burst.map((job) => untilNotDelayed(() => once(pool, write)(job))))
  assert.deepEqual([await Promise.all(burst.map(effects)), warn.mock.callCount()], [[1, 1], 1])
})

test("an error in a pg callback's query fails the job, although COMMIT only rolls back", async () => {
  const attempt = once(admin, (_, db) => db.query('SELECT 1', () => db.query('SELECT 1 / 0', () => {})))
  await assert.rejects(attempt(newJob()), /Await/)
})

test("a failed job's late pg callback gets an error", async () => {
  let client: pg.PoolClient | undefined
  await assert.rejects(once(admin, (_, db) => ((client = db), assert.fail('undo')))(newJob()), /undo/)
  assert.ok(await new Promise((resolve) => client!.query('SELECT 1', resolve)))
})

test('an option of another type is refused instead of converted to text, and null omits it', async () => {
  for (const [option, value] of [['sequence', { id: 1 }], ['sequence', ['order', 1]], ['scope', { id: 1 }], ['channels', [{ id: 1 }]]] as const) {
    const publication = jobs.publish(admin, 'job', {}, { ...newKey(), [option]: value })
    await assert.rejects(publication, { name: 'TypeError', message: new RegExp(`^redrive: ${option} must be a string`) })
  }
  await assert.rejects(jobs.cancel(admin, { ...newKey(), reason: {} as never }), { name: 'TypeError', message: /reason/ })
  const nulls = Object.fromEntries(['delay', 'at', 'priority', 'version', 'channels', 'scope', 'contentType'].map((name) => [name, null]))
  assert.equal((await jobs.publish(admin, 'job', {}, { ...newKey(), ...nulls, sequence: 7 as never })).decided, 'created')
})

test('publishMany names the items that it did not publish', async () => {
  const [used, fresh] = [{ type: 'job', data: 1, ...newKey() }, { type: 'job', data: 1, ...newKey() }]
  assert.deepEqual(await jobs.publishMany(admin, []), [])
  await jobs.publishMany(admin, [used])
  await assert.rejects(jobs.publishMany(admin, [fresh, { ...used, data: new Set() }]), TypeError)
  await assert.rejects(jobs.publishMany(admin, [fresh, { ...used, data: 2 }]), { code: 'conflict', unpublished: [1] })
  assert.equal((await jobs.publishMany(admin, [fresh]))[0]?.decided, 'duplicate')
})

test('half of a surrogate pair in a payload becomes U+FFFD', async () => {
  const payload = (half: string) => ({ [half]: [`a${half}`, `\\${half}`, '\\ud83d', '😀'] })
  const key = newKey()
  await jobs.publish(admin, 'job', payload('😀'.slice(0, 1)), key)
  assert.equal((await jobs.publish(admin, 'job', payload('\ufffd'), key)).decided, 'duplicate')
  assert.equal((await jobs.publishMany(admin, [{ type: 'job', data: payload('😀'.slice(1)), ...key }]))[0]?.decided, 'duplicate')
})

test('an object with a query method must return { rows }, or it is refused before it writes', async () => {
  const key = newKey()
  const query = (text: string, values: string[]) => admin.query(text, values)
  for (const db of [undefined, {}, { query: async (text: string, values: string[]) => (await query(text, values)).rows }]) {
    await assert.rejects(jobs.publish(db as never, 'job', {}, key), /adapt/)
    await assert.rejects(once(db as never, () => {})(newJob()), /adapt/)
  }
  assert.equal((await jobs.publish({ query }, 'job', {}, key)).decided, 'created')
})

type Publish = (data: unknown, options: PublishOptions) => Promise<Publication | undefined>
const publishers: Record<string, Publish> = {
  publish: (data, options) => jobs.publish(admin, 'job', data, options),
  publishMany: async (data, options) => (await jobs.publishMany(admin, [{ type: 'job', data, ...options }]))[0],
}
for (const [name, publish] of Object.entries(publishers)) {
  const newest = 'SELECT priority, available_at FROM queue.delivery_state ORDER BY seq DESC LIMIT 1'
  const hoursUntilDue = async () => Math.round(((await admin.query(newest)).rows[0].available_at / 1000 - Date.now()) / 3_600_000)

  test(`${name} merges calls into a pending job, until it is cancelled`, async () => {
    const key = newKey()
    const decide = async (data: number, options: Partial<PublishOptions>) => (await publish(data, { ...key, ...options }))?.decided
    assert.equal(await decide(1, { ifPending: 'keep', delay: '2 hours' }), 'created')
    assert.equal(await decide(1, { ifPending: 'keep' }), 'duplicate')
    await assert.rejects(decide(2, { ifPending: 'keep' }), { code: 'conflict' })
    assert.deepEqual([await decide(2, { ifPending: 'replace' }), await hoursUntilDue()], ['created', 2])
    assert.deepEqual([await decide(2, { ifPending: 'reschedule', delay: '5 hours' }), await hoursUntilDue()], ['duplicate', 5])
    assert.equal((await jobs.cancel(admin, key)).cancelled, 1)
    assert.equal(await decide(2, { ifPending: 'keep' }), 'created')
  })

  test(`${name} gives an attempted job a new ID, so that once() runs the merged change`, async () => {
    for (const merge of [{ ifPending: 'keep' }, { ifPending: 'replace' }, { ifPending: 'reschedule' }, { debounce: 1 }] as const) {
      const options = { ...newKey(), ...merge }
      const first = await publish(1, options)
      for (const change of [
        'disposition = 1, attempt = 1, fence = 1, leased_by = 1, started_at = available_at, leased_until = deadline_at',
        'disposition = 0, leased_by = NULL, started_at = NULL, leased_until = NULL',
      ]) {
        await admin.query(`UPDATE queue.delivery_state SET ${change} WHERE seq = (SELECT max(seq) FROM queue.delivery)`)
      }
      const [second, third] = [await publish(1, options), await publish(1, options)]
      assert.deepEqual([second?.decided, third?.decided, third?.deliveries], ['created', 'duplicate', second?.deliveries])
      assert.notDeepEqual(second?.deliveries, first?.deliveries)
    }
  })

  test(`${name} encodes a string as JSON only for a JSON content type`, async () => {
    const text = 'a,"é"\n1,2'
    const json = JSON.stringify(text)
    const bodies = { 'text/csv': text, 'application/x-ndjson': text, 'Application/JSON; charset=utf-8': json, 'application/ld+json': json }
    for (const [contentType, body] of Object.entries(bodies)) {
      await publish(text, { ...newKey(), contentType })
      const { rows } = await admin.query('SELECT payload FROM queue.event ORDER BY event_seq DESC LIMIT 1')
      assert.equal(String(rows[0].payload), body)
    }
  })

  test(`${name} passes debounce, maxWait and priority`, async () => {
    const options = { ...newKey(), maxWait: '3 hours', priority: 0 }
    assert.deepEqual([(await publish(1, { ...options, debounce: 3_600_000 }))?.decided, await hoursUntilDue()], ['created', 1])
    assert.deepEqual([(await publish(1, { ...options, debounce: '2 hours' }))?.decided, await hoursUntilDue()], ['duplicate', 2])
    assert.equal((await admin.query(newest)).rows[0].priority, 0)
    await assert.rejects(publish(1, { ...options, debounce: '5000' }), /debounce/)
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

test('shared references are refused before they are expanded, unless they fit', async () => {
  const doubled = (times: number): unknown => (times ? Array(2).fill(doubled(times - 1)) : 'x'.repeat(1000))
  await assert.rejects(jobs.publish(admin, 'job', doubled(40), newKey()), { name: 'RangeError', message: /^data is larger/ })
  assert.equal((await jobs.publish(admin, 'job', doubled(9), newKey())).decided, 'created')
})

test('a delay without a unit is refused', async () => {
  for (const delay of ['5000', ' 1.5 ', '5:00', '']) {
    await assert.rejects(jobs.publish(admin, 'job', {}, { ...newKey(), delay }), TypeError)
  }
})

test('missing tenants, incomplete keys and unknown options are refused', async () => {
  const tenants = [undefined, null, ''].map((tenant) => ({ tenant }))
  const keys = [undefined, ['a', undefined], ['a', NaN], 2 ** 53, '😀'.slice(1)].map((key) => ({ key }))
  for (const invalid of [...tenants, ...keys]) {
    const options = { ...newKey(), ...invalid } as never
    await assert.rejects(jobs.publish(admin, 'job', {}, options), TypeError)
    await assert.rejects(jobs.cancel(admin, options), TypeError)
  }
  await assert.rejects(jobs.publish(admin, 'job', {}, { ...newKey(), attempts: 3 } as never), /attempts/)
})

test('a value that JSON would change is refused by name, and a bigint is exact', async () => {
  class Money {
    #cents = 5
    get cents() {
      return this.#cents
    }
  }
  const events = async () => (await execute(admin, 'SELECT FROM queue.event')).length
  const before = await events()
  const collections = [new Set([1]), new Map([[1, 2]]), [1].values(), new Uint8Array(1)]
  const objects = [Promise.resolve(1), new Error('no'), /a/, new Date(NaN), new Money()]
  for (const value of [...collections, ...objects, NaN, -Infinity, 2 ** 60, undefined, () => 1, Symbol()]) {
    const data = { order: { lines: [1, value] } }
    await assert.rejects(jobs.publish(admin, 'job', data, newKey()), /^TypeError: data\.order\.lines\[1\] is /)
    const items = [{ type: 'job', data: 1, ...newKey() }, { type: 'job', data, ...newKey() }]
    await assert.rejects(jobs.publishMany(admin, items), /^TypeError: items\[1\]\.data\.order\.lines\[1\] is /)
  }
  await assert.rejects(jobs.publish(admin, 'job', new Set([1]), newKey()), /^TypeError: data is /)
  assert.equal(await events(), before)

  const key = newKey()
  const entity = new (class { id = 1234567890123456789n; note = undefined; at = new Date(0); tags = {} })()
  await jobs.publish(admin, 'job', entity, key)
  const stored = await execute(admin, "SELECT convert_from(payload, 'UTF8') AS text FROM queue.event WHERE event_key = $1", key.key)
  assert.deepEqual(stored, [{ text: '{"at":"1970-01-01T00:00:00.000Z","id":1234567890123456789,"tags":{}}' }])
})
