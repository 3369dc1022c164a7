// Writes a payment, a job and an event atomically, in one transaction.
//
//   DATABASE_URL=postgresql://user@host/db node enqueue.mjs 1001 129.5
//
// Running it again with the same arguments is idempotent. A different amount is a conflict.
import pg from 'pg'

const order = Number(process.argv[2] ?? 1001)
const amount = Number(process.argv[3] ?? 129.5)

const client = new pg.Client({ connectionString: process.env.DATABASE_URL, application_name: 'orders' })
await client.connect()
try {
  await client.query('CREATE TABLE IF NOT EXISTS payments (id bigint PRIMARY KEY, amount numeric NOT NULL)')
  await client.query('BEGIN')
  await client.query('INSERT INTO payments VALUES ($1, $2) ON CONFLICT (id) DO NOTHING', [order, amount])

  // Use JSON.stringify for every JSON argument, or pg sends arrays as PostgreSQL arrays and strings unquoted.
  // A job gets the retry policy that its handler's worker registered, and `policy` changes single fields.
  const job = await client.query(
    `SELECT * FROM redrive.enqueue('invoice', payload => $1, key => $2, tenant => 'acme',
                                   policy => '{"max_attempts": 5}')`,
    [JSON.stringify({ order, amount }), JSON.stringify(['order', order])])

  const event = await client.query(
    `SELECT * FROM redrive.publish('order.paid', payload => $1, event_id => $2, tenant => 'acme')`,
    [JSON.stringify({ order, amount }), JSON.stringify(`order-${order}-paid`)])

  const batch = await client.query(
    'SELECT * FROM redrive.enqueue_many($1) ORDER BY n',
    [JSON.stringify(['pack', 'ship'].map((step) => (
      { handler: step, key: ['order', order], payload: { order }, tenant: 'acme', delay: '5 minutes' })))])

  await client.query('COMMIT')
  console.log(JSON.stringify({ job: job.rows[0], event: event.rows[0], batch: batch.rows }, null, 2))
} catch (error) {
  await client.query('ROLLBACK').catch(() => {})
  // The hint explains how to fix the error.
  console.error([error.message, error.hint].filter(Boolean).join('\n'))
  process.exitCode = 1
} finally {
  await client.end()
}
