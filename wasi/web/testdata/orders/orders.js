// Stores an order with two batch writes, and waits for `ms` between them. The path says when it responds:
//
//   /after    after both writes
//   /between  between the writes, and the second runs in waitUntil
//   /stream   as /between, but the response is a stream that lasts as long as the wait
import { open } from 'wasi:keyvalue/store@0.2.0-draft2';
import { setMany } from 'wasi:keyvalue/batch@0.2.0-draft2';

const encode = (text) => new TextEncoder().encode(text);
const sleep = (ms) => new Promise((done) => setTimeout(done, ms));

function store(step, id) {
  setMany(open(''), ['a', 'b', 'c'].map((item) => [`${step}/${id}/${item}`, encode(id)]));
}

function progress(ms) {
  let parts = 5;
  return new ReadableStream({
    async pull(stream) {
      await sleep(ms / 5);
      stream.enqueue(encode('.'));
      if (--parts === 0) stream.close();
    },
  });
}

async function respond(event) {
  const url = new URL(event.request.url);
  const [id, ms] = [url.searchParams.get('id'), Number(url.searchParams.get('ms'))];
  store('charged', id);
  const shipped = sleep(ms).then(() => store('shipped', id));
  if (url.pathname === '/after') await shipped;
  else event.waitUntil(shipped);
  return new Response(url.pathname === '/stream' ? progress(ms) : 'ok');
}

addEventListener('fetch', (event) => event.respondWith(respond(event)));
