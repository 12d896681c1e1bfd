// Adapts the theme's search, which starts one worker. offline.py defines WORKER_CODE before this script.

/** The theme's message type for a query. */
const QUERY = 2;

/** Treats the user's words as text. The search would read `--wait` as "without wait". The end of a key or an error code also matches. */
function plainQuery(query) {
  const words = query.split(/\s+/).map((word) => word.replace(/^[-+]+/, ''));
  return words.map((word) => (/^\w+_\w+$|^\d{4}$/.test(word) ? `*${word}` : word)).join(' ');
}

window.Worker = class extends Worker {
  constructor(url) {
    super(location.protocol === 'file:' ? URL.createObjectURL(new Blob([WORKER_CODE], { type: 'text/javascript' })) : url);
  }

  postMessage(message) {
    super.postMessage(message.type === QUERY ? { ...message, data: plainQuery(message.data) } : message);
  }
};
