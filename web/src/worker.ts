// The worker of try.html. It compiles the program while its parts arrive, and runs it. The program then
// receives the messages itself: see internal/teaching/sitecluster.
import { Part } from "./try";

// Go is the class in wasm_exec.js, which stands before this script.
declare class Go {
  importObject: WebAssembly.Imports;
  run(instance: WebAssembly.Instance): Promise<void>;
}

const unpacked = new DecompressionStream("gzip");
const parts = unpacked.writable.getWriter();

addEventListener("message", receive);

function receive({ data }: MessageEvent<Part>): void {
  const bytes = Uint8Array.from(atob(data.text), (c) => c.charCodeAt(0));
  parts.write(bytes).catch(fail);
  if (!data.last) return;
  removeEventListener("message", receive);
  parts.close().catch(fail);
}

async function run(): Promise<void> {
  const go = new Go();
  const program = new Response(unpacked.readable, { headers: { "Content-Type": "application/wasm" } });
  const { instance } = await WebAssembly.instantiateStreaming(program, go.importObject);
  await go.run(instance);
  throw new Error("the program exited");
}

const fail = (e: unknown) => postMessage({ failed: String(e) });

run().catch(fail);
