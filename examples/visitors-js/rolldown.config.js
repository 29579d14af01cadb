// Makes all imports of wasi:keyvalue, also those of libraries, use keyvalue.js.
import { join } from 'node:path';

const checked = join(import.meta.dirname, 'keyvalue.js');
const imports = /(\b(?:from|import)\s*\(?\s*)(['"])wasi:keyvalue\/(?:store|batch|atomics)@0\.2\.0-draft2\2/g;

export default {
  // jco marks wasi: modules as external before a plugin could resolve them, so this one rewrites the source.
  plugins: [{
    name: 'keyvalue',
    transform: (code, id) => (id === checked ? null : code.replace(imports, (_, start) => start + JSON.stringify(checked))),
  }],
  // jco's default is ES2016, for which it warns about every BigInt.
  transform: { target: 'esnext' },
  // The world needs only the interfaces that the program uses.
  treeshake: { moduleSideEffects: (id) => !id.startsWith('wasi:keyvalue/') },
};
