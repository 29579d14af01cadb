// Checks each product that is written, and lists the invalid ones in another bucket.
import { open } from 'wasi:keyvalue/store@0.2.0-draft2';

const decoder = new TextDecoder();

// The host may replace the instance between two changes, so a variable can only be a cache.
let opened;
const problems = () => (opened ??= open('problems'));

// A change may arrive twice, so both functions are idempotent.
export const watcher = {
  onSet(products, key, value) {
    const problem = check(decoder.decode(value));
    if (problem) problems().set(key, problem);
    else forget(key);
  },

  onDelete(products, key) {
    forget(key);
  },
};

// check returns what is wrong with a product, or nothing.
function check(text) {
  let product;
  try {
    product = JSON.parse(text);
  } catch {
    return 'not JSON';
  }
  return typeof product?.price === 'number' ? undefined : 'no price';
}

// forget reads first, because most products have no problem, and a read is cheaper than a write.
function forget(key) {
  if (problems().exists(key)) problems().delete(key);
}
