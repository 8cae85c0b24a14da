// Requests to the node.
export let answered = 0 // when the node has answered last

const CHARACTER_OR_BYTE = /[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|[^ -~\n]/g

function decode(bytes) {
  const codes = Uint8Array.from(bytes, (c) => c.charCodeAt(0))
  return codes.length > 1 ? new TextDecoder().decode(codes) : '\\x' + codes[0].toString(16).padStart(2, '0')
}

// The node sends a text that is not UTF-8 as { base64 }, also one that was cut inside a character. It becomes text again,
// with \xNN for the bytes that cannot be shown.
function revive(_, value) {
  if (typeof value?.base64 !== 'string' || !/^([A-Za-z0-9+/=]{4})+$/.test(value.base64)) return value
  return atob(value.base64).replace(CHARACTER_OR_BYTE, decode)
}

export async function ask(path) {
  const response = await fetch(path, { cache: 'no-store' })
  const answer = JSON.parse(await response.text(), revive)
  if (!response.ok) throw new Error(answer.message)
  answered = Date.now()
  return answer
}

// Runs an admin verb on the node.
export const verb = (name, parameters) => ask(`api/verbs/${name}?${new URLSearchParams(parameters)}`)
