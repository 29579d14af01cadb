// A WebAssembly guest that uses the TypeScript client. The query of a request names the nodes.
import { connect } from '../typescript/dist/index.js';

async function respond(request) {
  const bucket = connect({ urls: new URL(request.url).searchParams.get('urls') }).bucket('guest');
  await bucket.create();
  const watch = bucket.watch({ prefix: 'text' });
  await watch.next();

  await bucket.setMany({ text: 'é', bytes: new Uint8Array([255]) });
  const [text, bytes] = await bucket.getMany(['text', 'bytes']);
  let event;
  for await (event of watch) if (event.type === 'set') break;

  const visits = await bucket.increment('visits', 2n ** 53n + 1n);
  const conflict = await bucket.set('text', '', { ifVersion: 0n }).catch(error => error.code);
  return Response.json([text.text(), [...bytes.bytes], event.key, String(visits), conflict]);
}

addEventListener('fetch', event => {
  event.respondWith(respond(event.request).catch(error => new Response(`${error}\n${error.stack}`, { status: 500 })));
});
