import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, connect } from 'node:net'
import { dirname } from 'node:path'
import { after, before, describe, test } from 'node:test'
import { createHandler, DelayedError, type Job, PermanentError } from '@redrive/node'
import express from 'express'
import { Webhook } from 'standardwebhooks'

const secret = (letter: string) => `whsec_${letter.repeat(32)}`
const envelope = { type: 'run', version: 2, tenant: 'acme', data: { name: 'Zoë' } }
let run: (job: Job) => unknown
let reported: unknown
const handler = createHandler({
  secret: [secret('a'), undefined, secret('b')],
  jobs: { run: (job) => run(job) },
  onError: (error) => (reported = error),
})
const server = express()
  .post('/plain', handler.express)
  .post('/raw', express.raw({ type: '*/*', limit: '9mb' }), handler.express)
  .post('/kept', express.json({ limit: '9mb', verify: (request, _, rawBody) => Object.assign(request, { rawBody }) }), handler.express)
  .post('/parsed', express.json(), handler.express)
  .listen(0, '127.0.0.1')
const port = () => (server.address() as AddressInfo).port

function signed(route: string, fields = {}, key = secret('a'), time = new Date()) {
  const body = JSON.stringify({ ...envelope, ...fields })
  const headers = {
    'content-type': 'application/json',
    'redrive-attempt': '1.12',
    'webhook-id': 'dlv_1',
    'webhook-timestamp': String(Math.floor(time.getTime() / 1000)),
    'webhook-signature': new Webhook(key).sign('dlv_1', time, body),
  }
  return new Request(`http://127.0.0.1:${port()}/${route}`, { method: 'POST', headers, body })
}

async function send(...args: Parameters<typeof signed>) {
  const response = await (args[0] === 'fetch' ? handler.fetch : fetch)(signed(...args))
  return { status: response.status, ...JSON.parse((await response.text()) || '{}') }
}

function fail(thrown: unknown, route = 'fetch') {
  run = () => Promise.reject(thrown)
  return send(route)
}

describe('handler', () => {
  before(() => server.listening || once(server, 'listening'))
  after(() => server.close().closeAllConnections())

  test('an integer that a number would round arrives as a bigint', async () => {
    const { rawJSON } = JSON as unknown as { rawJSON: (text: string) => object }
    let received: unknown
    run = ({ data }) => (received = data)
    await send('fetch', { data: { id: rawJSON('1234567890123456789'), others: [rawJSON('-9007199254740993'), 2 ** 53 - 1, 1e21, 0.5] } })
    assert.deepEqual(received, { id: 1234567890123456789n, others: [-9007199254740993n, 2 ** 53 - 1, 1e21, 0.5] })
  })

  test('a job keeps its error and outcome when disposal fails', async () => {
    // The compiler would replace `await using` with its own implementation.
    const failAndDispose = new Function(
      'error',
      `return async () => {
        using lock = { [Symbol.dispose]() { throw new Error('unlock failed') } }
        await using file = { async [Symbol.asyncDispose]() { throw new RangeError('close failed') } }
        throw error
      }`,
    )
    run = failAndDispose(new PermanentError('no such template'))
    const { status, outcome, error } = await send('fetch')
    assert.deepEqual([status, outcome, error.name], [422, 'permanent', 'PermanentError'])
    assert.match(error.message, /^no such template;.*unlock failed.*RangeError: close failed/)

    run = failAndDispose(new DelayedError(5000))
    reported = undefined
    assert.deepEqual(await send('fetch'), { status: 429, outcome: 'delay', seconds: 5 })
    assert.ok(reported)
  })

  for (const route of ['fetch', 'plain', 'raw', 'kept']) {
    test(`${route}: only verified requests within the size limit run`, async () => {
      const jobs: object[] = []
      run = ({ signal, ...job }) => jobs.push(job)
      assert.deepEqual(await send(route, {}, secret('c')), { status: 401 })
      assert.deepEqual(await send(route, { type: 'unknown' }, secret('c')), { status: 401 })
      assert.deepEqual(await send(route, {}, secret('a'), new Date(1e12)), { status: 401 })
      assert.equal((await send(route, { data: 'x'.repeat(2_400_000) })).status, 413)
      assert.deepEqual(await send(route, { type: 'redrive.test' }), { status: 204 })
      assert.deepEqual(await send(route), { status: 204 })
      await send(route, { data: undefined, data_base64: '/wA=' }, secret('b'))
      assert.deepEqual(jobs, [envelope.data, Buffer.from([255, 0])].map((data) => ({ ...envelope, id: 'dlv_1', data, attempt: 12 })))
    })

    test(`${route}: a duplicate is refused while its job runs`, async () => {
      let duplicate: unknown
      run = async () => {
        run = () => {}
        duplicate = await send(route)
      }
      assert.deepEqual(await send(route), { status: 204 })
      assert.deepEqual(duplicate, { status: 409, outcome: 'delay', seconds: 30 })
      assert.deepEqual(await send(route), { status: 204 })
    })

    test(`${route}: the response has the outcome`, async () => {
      const thrown = new TypeError('broken')
      const error = { name: 'TypeError', message: 'broken', stack: thrown.stack }
      assert.deepEqual(await fail(thrown, route), { status: 500, outcome: 'error', error })
      assert.deepEqual(await fail(new DelayedError(1500), route), { status: 429, outcome: 'delay', seconds: 2 })
      assert.equal(reported, thrown)
      const { status, outcome } = await fail(new PermanentError('no such order'), route)
      assert.deepEqual([status, outcome], [422, 'permanent'])
    })
  }

  test("the signal aborts at the job's timeout, and not without one or after the job", async (t) => {
    t.mock.timers.enable({ apis: ['setTimeout'] })
    async function abortReason(timeout: string | undefined, jobMs: number) {
      const [request, signals] = [signed('fetch'), [] as AbortSignal[]]
      if (timeout) request.headers.set('redrive-timeout', timeout)
      run = ({ signal }) => (signals.push(signal), t.mock.timers.tick(jobMs))
      await handler.fetch(request)
      t.mock.timers.tick(1e9)
      return signals[0]!.reason?.name
    }
    assert.equal(await abortReason('1.5', 1500), 'TimeoutError')
    assert.equal(await abortReason('1.5', 1499), undefined)
    for (const timeout of [undefined, 'soon', '9999999']) assert.equal(await abortReason(timeout, 1e9), undefined)
  })

  test('errors from a second copy of the package have their meaning', async () => {
    const path = require.resolve('@redrive/node')
    for (const loaded of Object.keys(require.cache)) if (loaded.startsWith(dirname(path))) delete require.cache[loaded]
    const copy: typeof import('@redrive/node') = require(path)
    assert.notEqual(copy.DelayedError, DelayedError)
    assert.equal((await fail(new copy.PermanentError())).outcome, 'permanent')
    reported = undefined
    assert.deepEqual([await fail(new copy.DelayedError(2000)), reported], [{ status: 429, outcome: 'delay', seconds: 2 }, undefined])
    assert.equal((await fail(Object.assign(new Error(), { name: 'DelayedError' }))).outcome, 'error') // as BullMQ's is named
  })

  test('a parsed body is reported without a stack', async () => {
    const { status, error } = await send('parsed')
    assert.deepEqual([status, error.name, error.stack], [500, 'BodyAlreadyRead', undefined])
  })

  test('an unknown type is retried', async () => {
    for (const type of ['unknown', 'constructor', 'toString', '__proto__']) {
      const { outcome, error } = await send('fetch', { type })
      assert.deepEqual([outcome, error.name, error.message.includes(type)], ['error', 'UnknownJobTypeError', true])
    }
  })

  test('a handler with a function for one endpoint notice accepts the others', async () => {
    const { fetch } = createHandler({ secret: secret('a'), jobs: { 'redrive.endpoint.disabled': () => assert.fail() }, onError() {} })
    const statuses = { 'endpoint.failing': 204, 'endpoint.recovered': 204, 'endpoint.disabled': 500, 'job.dead': 500 }
    for (const [type, status] of Object.entries(statuses)) {
      assert.equal((await fetch(signed('fetch', { type: `redrive.${type}` }))).status, status)
    }
    assert.equal((await send('fetch', { type: 'redrive.endpoint.failing' })).error.name, 'UnknownJobTypeError')
  })

  test('a job succeeds only if the queries that it returns have run', async () => {
    let runs = 0
    const lazyQuery = { then: (resolve: (rows: number) => void) => resolve(++runs) }
    run = async () => [lazyQuery, [lazyQuery]]
    assert.deepEqual([await send('fetch'), runs], [{ status: 204 }, 2])
    run = () => ({ execute() {}, compile() {} })
    assert.match((await send('fetch')).error.message, /execute/)
  })

  test('an error without a name of its own is named after its class', async () => {
    class MailError extends Error {
      code = 'EPIPE'
    }
    assert.equal((await fail(new MailError())).error.name, 'MailError')
  })

  test("only a database error's code is added to a name", async () => {
    const driverError = Object.assign(new Error('no column'), { severity: 'ERROR', code: '42703' })
    const names = {
      'SequelizeDatabaseError.42703': { name: 'SequelizeDatabaseError', original: driverError },
      'PermanentError.42703': new PermanentError('gave up', { cause: new Error('query', { cause: driverError }) }),
      'PrismaClientInitializationError.P1001': { name: 'PrismaClientInitializationError', clientVersion: '6', errorCode: 'P1001' },
      UnknownPostcode: { name: 'UnknownPostcode', code: '90210' },
      Refusal: { name: 'Refusal', severity: 'high', code: 'for ann@example.com' },
    }
    for (const [name, thrown] of Object.entries(names)) assert.equal((await fail(thrown)).error.name, name)
  })

  test('any thrown value is reported', async () => {
    for (const thrown of [undefined, null, 'text', 1n, Symbol('x'), Object.create(null), { name: 1, message: 2, stack: 3 }]) {
      const { outcome, error } = await fail(thrown)
      assert.deepEqual([outcome, error.name, typeof error.message], ['error', 'Error', 'string'])
    }
  })

  test('the message has the causes, even after a long message', async () => {
    const refusals = new AggregateError([new Error('refused ::1'), new RangeError('refused\n127.0.0.1')])
    const thrown = new TypeError('fetch failed', { cause: refusals })
    refusals.cause = thrown
    const causes = 'caused by AggregateError; caused by Error: refused ::1; caused by RangeError: refused 127.0.0.1'
    assert.deepEqual((await fail(thrown)).error, { name: 'TypeError', message: `fetch failed; ${causes}`, stack: thrown.stack })
    assert.match((await fail(new Error('x'.repeat(9000), { cause: 'the reason' }))).error.message.slice(0, 500), /the reason/)
    assert.ok((await fail(new AggregateError(Array.from({ length: 9000 }, () => new Error('x'.repeat(900)))))).error.message.length < 1000)
  })

  test('a plain object is reported as JSON', async () => {
    const thrown: Record<string, unknown> = { status: 402, id: 1n }
    thrown.self = thrown
    assert.equal((await fail(thrown)).error.message, '{"status":402,"id":"1","self":"[repeated]"}')
    assert.equal((await fail(new Error('failed', { cause: [{ status: 402 }] }))).error.message, 'failed; caused by [{"status":402}]')
  })

  test('a huge error is truncated and keeps its frames', async () => {
    const reply = await fail(new Error('$&😀'.repeat(100_000)))
    assert.ok(Buffer.byteLength(JSON.stringify(reply)) < 12_000)
    assert.match(reply.error.stack, /handler\.test\.cjs:\d+/)
  })

  test('a failing onError does not hide the error', async (t) => {
    t.mock.method(console, 'error', () => {})
    const jobs = { run: () => Promise.reject(new PermanentError()) }
    const { fetch } = createHandler({ secret: secret('a'), jobs, onError: () => Promise.reject(new Error()) })
    assert.equal((await fetch(signed('fetch'))).status, 422)
  })

  test('the server survives an interrupted request', async () => {
    const socket = connect(port(), '127.0.0.1')
    socket.write('POST /plain HTTP/1.1\r\nHost: test\r\nContent-Length: 9\r\n\r\n{')
    const [, response] = await once(server, 'request')
    socket.destroy()
    await once(response, 'close')
    assert.deepEqual(await send('plain', { type: 'redrive.test' }), { status: 204 })
  })

  test('a missing secret fails each request, and a malformed one fails at startup', async (t) => {
    t.mock.method(console, 'error', () => {})
    for (const secret of [undefined, '', []]) {
      const response = await createHandler({ secret, jobs: { run: () => assert.fail() } }).fetch(signed('fetch'))
      assert.deepEqual([response.status, JSON.parse(await response.text()).error.name], [500, 'SecretNotSet'])
    }
    assert.throws(() => createHandler({ secret: 'whsec_', jobs: {} }))
  })

  test('the Express handler throws in a Fetch server, which would take a return for a success', (t) => {
    t.mock.method(console, 'error', () => {})
    assert.throws(() => handler.express(signed('fetch') as never, {} as never), /handler\.fetch/)
  })
})
