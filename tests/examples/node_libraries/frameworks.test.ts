import 'reflect-metadata'
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { test, type TestContext } from 'node:test'
import { Controller, type INestApplication, Module, Post, Req, Res } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { ExpressAdapter } from '@nestjs/platform-express'
import { FastifyAdapter } from '@nestjs/platform-fastify'
import express from 'express'
import Fastify, { type FastifyInstance } from 'fastify'
import { Webhook } from 'standardwebhooks'
import { handler, received, secret } from './app.js'

const LARGE = 1_500_000 // More than each framework's own limit.

/** Return a function that sends a job, and returns the status or the reported error's name. */
async function sender(t: TestContext, server: Server) {
  if (!server.listening) await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close().closeAllConnections())
  t.mock.method(console, 'error', () => {})
  return async (path: string, size = 10) => {
    const [id, now, body] = [randomUUID(), new Date(), JSON.stringify({ type: 'jobs.receipt', data: 'x'.repeat(size) })]
    const headers = {
      'content-type': 'application/json',
      'webhook-id': id,
      'webhook-timestamp': String(Math.floor(now.getTime() / 1000)),
      'webhook-signature': new Webhook(secret).sign(id, now, body),
    }
    const response = await fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}${path}`, { method: 'POST', headers, body })
    assert.equal(received.filter((job) => job.id === id).length, response.ok ? 1 : 0)
    return JSON.parse((await response.text()) || '{}').error?.name ?? response.status
  }
}

async function fastifyServer(app: FastifyInstance): Promise<Server> {
  await app.ready()
  return app.server
}

async function nestServer(app: INestApplication): Promise<Server> {
  await app.listen(0, '127.0.0.1')
  return app.getHttpServer()
}

const recipes: Record<string, () => Promise<Server>> = {
  Express: async () => createServer((await import('./with-express.js')).app),
  Fastify: () => import('./with-fastify.js').then(({ app }) => fastifyServer(app)),
  'NestJS on Express': async () => nestServer((await import('./with-nest.js')).app),
  'NestJS on Fastify': async () => nestServer((await import('./with-nest-fastify.js')).app),
}
for (const [name, start] of Object.entries(recipes)) {
  test(`the manual's recipe for ${name} runs small and large jobs`, async (t) => {
    const send = await sender(t, await start())
    assert.deepEqual([await send('/jobs'), await send('/jobs', LARGE), await send('/jobs', 2 * LARGE)], [204, 204, 'BodyTooLarge'])
  })
}

test('Express and node:http report a wrong mounting', async (t) => {
  const app = express()
    .post('/fetch', handler.fetch as never)
    .post('/request-only', (request) => void handler.fetch(request as never))
  const send = await sender(t, createServer(app))
  assert.deepEqual([await send('/fetch'), await send('/request-only')], ['WrongMounting', 'WrongMounting'])
  assert.equal(await (await sender(t, createServer(handler.fetch as never)))('/'), 'WrongMounting')
})

test('Fastify reports a wrong mounting', async (t) => {
  const app = Fastify()
    .post('/express', handler.express as never)
    .post('/raw', (request, reply) => handler.express(request.raw, reply.raw))
    .post('/fetch', handler.fetch as never)
  const send = await sender(t, await fastifyServer(app))
  assert.deepEqual([await send('/express'), await send('/raw'), await send('/fetch')], ['BodyAlreadyRead', 'BodyAlreadyRead', 'WrongMounting'])
})

@Controller()
class JobsController {
  @Post('both')
  both(@Req() request: never, @Res() response: never) {
    handler.express(request, response)
  }

  @Post('request-only')
  requestOnly(@Req() request: never) {
    return handler.express(request, undefined as never)
  }

  @Post('fetch')
  fetch(@Req() request: never) {
    return handler.fetch(request)
  }
}

@Module({ controllers: [JobsController] })
class ControllerModule {}

for (const Platform of [ExpressAdapter, FastifyAdapter]) {
  for (const rawBody of [true, false]) {
    test(`a NestJS controller runs the job or reports its mistake: ${Platform.name}, rawBody ${rawBody}`, async (t) => {
      const send = await sender(t, await nestServer(await NestFactory.create(ControllerModule, new Platform(), { rawBody, logger: false })))
      assert.equal(await send('/both'), rawBody ? 204 : 'BodyAlreadyRead')
      assert.equal(await send('/request-only'), Platform === ExpressAdapter ? 'WrongMounting' : 500)
      assert.equal(await send('/fetch'), 'WrongMounting')
    })
  }
}
