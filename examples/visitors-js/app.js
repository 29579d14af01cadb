// A site whose pages count their visitors: for any host of wasi:http and wasi:keyvalue.
import { open } from 'wasi:keyvalue/store@0.2.0-draft2';
import { getMany } from 'wasi:keyvalue/batch@0.2.0-draft2';
import { increment } from 'wasi:keyvalue/atomics@0.2.0-draft2';

const pages = ['/', '/news', '/about'];

addEventListener('fetch', (event) => event.respondWith(respond(event.request)));

async function respond(request) {
  const { pathname } = new URL(request.url);
  if (!pages.includes(pathname)) return new Response('There is no such page.\n', { status: 404 });
  try {
    return new Response(page(pathname), { headers: { 'content-type': 'text/html; charset=utf-8' } });
  } catch (error) {
    console.error('wasi:keyvalue:', JSON.stringify(error.payload ?? String(error)));
    return new Response('The store has a problem.\n', { status: 503 });
  }
}

function page(path) {
  const bucket = open('');
  const visitor = increment(bucket, path, 1n);
  const counts = getMany(bucket, pages); // one round trip, however many pages there are
  const items = counts.map(([name, value]) => `<li><a href="${name}">${name}</a>: ${count(value)}\n`);
  return `<!DOCTYPE html>
<html lang="en"><meta charset="utf-8"><title>Visitors</title>
<h1>You are visitor ${visitor} of ${path}</h1>
<ul>
${items.join('')}</ul>
`;
}

// count reads a value from getMany, which is undefined for a missing key.
function count(value) {
  return value ? new TextDecoder().decode(value) : 0;
}
