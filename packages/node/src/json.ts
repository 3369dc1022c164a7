// JSON that arrives as it was written.

// TypeScript does not declare access to JSON's source text.
const exactJson = JSON as unknown as {
  rawJSON: (text: string) => object
  parse: (text: string, reviver: (key: string, value: unknown, context: { source: string }) => unknown) => unknown
}
const INTEGER = /^-?\d+$/
/** About the longest string that Node.js can build. Only the ledger knows its own, lower limit. */
const MAX_JSON_LENGTH = 2 ** 29
/** JSON of this length is cheap to build, so smaller values are never measured in advance. */
const SMALL_JSON_LENGTH = 2 ** 18
const MAX_MEASURED_DEPTH = 100

/** Parse JSON. An integer that a number could round becomes a bigint. */
export function parseJson(text: string): unknown {
  return exactJson.parse(text, (_, value, { source }) => (isUnsafeInteger(value, source) ? BigInt(source) : value))
}

/** Encode an SQL argument, or throw a `TypeError` that names a field which JSON would empty or change. */
export function encodeJson(argument: unknown, name: string): string {
  const paths = new Map<unknown, string>()
  let length = 0
  function check(this: Record<string, unknown>, key: string, value: unknown): unknown {
    if (length <= SMALL_JSON_LENGTH) {
      length += key.length + (typeof value === 'string' ? value.length : 1)
      if (length > SMALL_JSON_LENGTH && minJsonLength(argument, new Map(), 0) > MAX_JSON_LENGTH) {
        throw new RangeError(`${name === 'event' ? 'data' : name} is larger than 512 MiB as JSON. Send a reference to the data`)
      }
    }
    const parent = paths.get(this)
    const path = parent ? parent + (Array.isArray(this) ? `[${key}]` : `.${key}`) : name
    const problem = findProblem(this[key], value, Array.isArray(this))
    if (problem) throw new TypeError(`${path.replace(/^event\./, '').replace(/^(items\[\d+\]\.)?payload/, '$1data')} is ${problem}`)
    if (typeof value === 'object') paths.set(value, path)
    return typeof value === 'bigint' ? exactJson.rawJSON(String(value)) : value
  }
  // The ledger rejects half of a surrogate pair, which slice() can leave. JSON.stringify escapes only such halves.
  return JSON.stringify(argument, check).replace(/\\\\|(\\ud[89a-f]..)/g, (match, surrogate) => (surrogate ? '\ufffd' : match))
}

/** Return a lower bound of a value's length as JSON, which repeats an object for each reference. Each object is read once. */
function minJsonLength(value: unknown, measured: Map<object, number>, depth: number): number {
  if (typeof value === 'string') return value.length
  if (typeof value !== 'object' || value === null || 'toJSON' in value || depth > MAX_MEASURED_DEPTH) return 0
  let length = measured.get(value)
  if (length !== undefined) return length
  measured.set(value, 0) // ends a cycle, which JSON.stringify reports
  length = 0
  for (const member of Array.isArray(value) ? value : Object.values(value)) {
    if (member !== undefined) length += 2 + minJsonLength(member, measured, depth + 1)
  }
  measured.set(value, length)
  return length
}

/** Describe a value that JSON cannot preserve, and the fix. `value` is the result of the original's `toJSON`, if it has one. */
function findProblem(original: unknown, value: unknown, isInArray: boolean): string | undefined {
  if (original instanceof Date && value === null) return 'an invalid Date. Pass a valid one, or null'
  if (value === undefined) return isInArray || original !== undefined ? 'undefined, which JSON cannot store. Pass null' : undefined
  if (typeof value === 'number' && !Number.isFinite(value)) return `${value}, which JSON cannot store. Pass a finite number, or null`
  if (typeof value === 'number' && isUnsafeInteger(value, String(value))) {
    return 'an unsafe integer, which may have been rounded. Pass a bigint or a string'
  }
  if (typeof value === 'function' || typeof value === 'symbol') return `a ${typeof value}, which JSON cannot store. Remove it`
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return undefined
  if ('then' in value && typeof value.then === 'function') return 'a promise. Await it'
  if (Symbol.iterator in value || Symbol.asyncIterator in value) {
    return 'a Set, Map or other iterable, which JSON cannot store. Convert it to an array'
  }
  // An instance without fields keeps its state where JSON cannot see it, such as in private fields.
  const prototype: unknown = Object.getPrototypeOf(value)
  const isLiteral = prototype === null || Object.getPrototypeOf(prototype) === null
  if (Object.prototype.toString.call(value) === '[object Object]' && (isLiteral || Object.keys(value).length)) return undefined
  const className = prototype ? value.constructor.name : 'a built-in class'
  return `an instance of ${className}, which JSON cannot store. Convert it to a plain object or a string`
}

function isUnsafeInteger(value: unknown, text: string): boolean {
  return typeof value === 'number' && !Number.isSafeInteger(value) && INTEGER.test(text)
}
