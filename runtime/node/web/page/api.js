// Requests to the node.
export let answered = 0 // when the node has answered last

// The node sends a text that is not UTF-8 as { base64 }. It becomes text again, with \xNN for the bytes outside of ASCII.
function revive(_, value) {
  if (typeof value?.base64 !== 'string' || !/^([A-Za-z0-9+/=]{4})+$/.test(value.base64)) return value
  return atob(value.base64).replace(/[^ -~]/g, (c) => '\\x' + c.charCodeAt(0).toString(16).padStart(2, '0'))
}

export async function ask(path, reviver) {
  const response = await fetch(path, { cache: 'no-store' })
  const answer = JSON.parse(await response.text(), reviver)
  if (!response.ok) throw new Error(answer.message)
  answered = Date.now()
  return answer
}

// Runs an admin verb on the node.
export const verb = (name, parameters) => ask(`api/verbs/${name}?${new URLSearchParams(parameters)}`, revive)
