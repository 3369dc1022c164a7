// Compiled, but never run.
import { createHandler, once, Publisher } from '@redrive/node'
import pg from 'pg'
import postgres from 'postgres'
import postgres3 from 'postgres3'

interface Jobs {
  receipt: { order: number }
}
const pool = new pg.Pool()
const jobs = new Publisher<Jobs>()
const options = { tenant: 'acme', key: 1 }
const secret = ''

jobs.publish(new pg.Client(), 'receipt', { order: 1 }, options)
// @ts-expect-error wrong payload
jobs.publish(pool, 'receipt', { order: '1' }, options)
// @ts-expect-error unknown type
jobs.publish(pool, 'refund', { order: 1 }, options)
// @ts-expect-error the tenant may be undefined
jobs.publish(pool, 'receipt', { order: 1 }, { key: 1, tenant: process.env.TENANT })
jobs.publishMany(pool, [{ type: 'receipt', data: { order: 1 }, ...options }])
// @ts-expect-error wrong payload
jobs.publishMany(pool, [{ type: 'receipt', data: { order: '1' }, ...options }])

createHandler<Jobs>({ secret, jobs: { receipt: once(pool, (job, db) => db.escapeLiteral(job.data.order.toFixed())) } })
createHandler<Jobs>({ secret, jobs: { receipt: once(postgres3(), (job, sql) => sql`SELECT ${job.data.order}`) } })
createHandler<Jobs>({ secret, jobs: { receipt() {}, 'redrive.job.dead': ({ data }) => data.attempts.toFixed() } })
// @ts-expect-error a type has no function
createHandler<Jobs>({ secret, jobs: {} })
// @ts-expect-error unknown field
createHandler<Jobs>({ secret, jobs: { receipt: once(pool, (job) => job.data.total) } })
// @ts-expect-error the other driver's method
once(postgres(), (_, sql) => sql.query(''))
// @ts-expect-error a client is not a pool
once(new pg.Client(), () => {})
