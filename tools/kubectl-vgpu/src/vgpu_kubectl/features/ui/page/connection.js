// Asks the program behind the page for the cluster, again and again.

const PAUSE_MS = 2000;
const ENDED = 'kubectl vgpu ui has exited: restart it.';
const REFUSED = 'This page is from a previous run. Open the URL that kubectl vgpu ui printed.';

/**
 * Calls `changed` with each new state of the cluster, and after each question `reached`, or `lost` with the reason as a sentence.
 * `near` says which nodes the user looks at. A hidden page asks nothing.
 */
export async function follow({ near, changed, reached, lost }) {
  for (let version = ''; ; await pause()) {
    const answer = await ask(version, near());
    if (!answer) lost(ENDED);
    else if (answer.status === 403) lost(REFUSED);
    else {
      if (answer.cluster) {
        version = answer.version;
        changed(answer.cluster);
      }
      reached();
    }
  }
}

/** The answer, with the cluster if it is another than at that version. Null if nobody answers. */
async function ask(version, near) {
  try {
    const asked = new URLSearchParams(near.map((name) => ['near', name]));
    const headers = version ? { 'If-None-Match': version } : {};
    const answer = await fetch(`cluster?${asked}`, { cache: 'no-store', headers });
    const cluster = answer.status === 200 ? await answer.json() : null;
    return { status: answer.status, version: answer.headers.get('ETag'), cluster };
  } catch {
    return null;
  }
}

async function pause() {
  await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
  if (document.hidden) {
    await new Promise((resolve) => document.addEventListener('visibilitychange', resolve, { once: true }));
  }
}
