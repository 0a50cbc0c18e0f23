// The page on which users try things: it loads a program with a cluster and the server of its page, runs
// it in a worker, and then shows the page of that cluster.
import { Events, server } from "./api";
import { at, h, say, set } from "./dom";

// Part is a part of the program: gzip in base64. Each file of the program passes one to globalThis.part.
export interface Part { text: string; last: boolean }

// Message is a message of the worker: a part of a response, the time of the nodes, or the end of a step.
interface Message { id?: number; status: number; text: string; ended: boolean; now?: number; ready?: boolean; failed?: string }

let worker: Worker;
let calls = 0;
const waiting = new Map<number, (m: Message) => void>(); // by the ID of the call

function request(method: string, path: string, body: string, receive: (m: Message) => void): void {
  const id = ++calls;
  waiting.set(id, receive);
  worker.postMessage({ id, method, path, body });
}

// Stream is the event stream of the cluster. It never breaks off.
class Stream extends EventTarget implements Events {
  readonly readyState = EventSource.OPEN;
  onerror = null;
  private text = "";

  constructor(path: string) {
    super();
    request("GET", path, "", (m) => this.receive(m.text));
  }

  // receive dispatches the events that are complete. Each ends with an empty line.
  private receive(text: string): void {
    const events = (this.text + text).split("\n\n");
    this.text = events.pop()!;
    for (const event of events) {
      const field = (name: string) => event.split("\n").find((line) => line.startsWith(`${name}: `))?.slice(name.length + 2) ?? "";
      this.dispatchEvent(new MessageEvent(field("event"), { data: field("data") }));
    }
  }

  close(): void {}
}

let events: Stream | undefined;

server.events = (path) => (events = new Stream(path));
server.lesson = (name) => `lessons/${name}.html`;
server.fetch = (path, init) => new Promise((resolve) => {
  let text = "";
  request(init?.method ?? "GET", path, String(init?.body ?? ""), (m) => {
    text += m.text;
    if (m.ended) resolve(new Response(text, { status: m.status }));
  });
});

async function start(): Promise<void> {
  at("start").hidden = true;
  at("loading").hidden = false;
  try {
    if (!("DecompressionStream" in globalThis && "WebAssembly" in globalThis)) throw new Error("This browser is too old for it. Use a current Chrome, Edge, Firefox or Safari.");
    const source = new Blob([at("worker").textContent!], { type: "text/javascript" });
    worker = new Worker(URL.createObjectURL(source));
    const ready = new Promise<void>((resolve, reject) => {
      worker.onmessage = ({ data }: MessageEvent<Message>) => receive(data, resolve, reject);
      worker.onerror = (e) => reject(stopped(e.message));
    });
    await Promise.race([ready, load()]);
    await ready;
    await import("./page");
    set(at("anomaly-lesson"), "target", "_blank"); // the cluster ends with this page
    at("save").addEventListener("click", (e) => { e.preventDefault(); void save(); });
    at("intro").hidden = true;
    at("main").hidden = false;
    (await import("./start")).lessonsAt("index.html");
  } catch (e) {
    fail(e as Error);
  }
}

function receive(m: Message, ready: () => void, reject: (e: Error) => void): void {
  if (m.ready) ready();
  if (m.now) events?.dispatchEvent(new MessageEvent("hello", { data: JSON.stringify({ anew: false, now: m.now }) }));
  if (m.failed) {
    reject(stopped(m.failed));
    if (events) fail(stopped(m.failed));
  }
  if (m.id === undefined) return;
  waiting.get(m.id)?.(m);
  if (m.ended) waiting.delete(m.id);
}

const stopped = (why: string) => new Error(`The cluster has stopped (${why}). The browser may lack memory: close other tabs, and reload this page.`);

// load passes the files of the program to the worker, one after the other.
async function load(): Promise<void> {
  const files = at("start").dataset["files"]!.split(" "), bar = at<HTMLProgressElement>("progress");
  bar.max = files.length;
  for (const [i, file] of files.entries()) {
    bar.value = i;
    say(at("step"), `Loading: ${Math.round((100 * i) / files.length)} %`);
    const text = await read(file);
    worker.postMessage({ text, last: i === files.length - 1 } satisfies Part);
  }
  bar.removeAttribute("value");
  say(at("step"), "Starting three nodes…");
}

// read returns the part of the program in a file. It loads the file as a script, because a page that was
// opened as a file cannot read others.
function read(file: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const script = document.createElement("script");
    Object.assign(globalThis, { part: resolve });
    const missing = new Error(`${file} cannot be loaded. If you copied the site, copy the whole folder; otherwise reload this page.`);
    script.onload = script.onerror = () => {
      script.remove();
      reject(missing); // without effect if the file has passed its part
    };
    set(script, "src", file);
    document.head.append(script);
  });
}

// save saves what was done by hand. A link cannot do it, because the server has no address.
async function save(): Promise<void> {
  const link = at<HTMLAnchorElement>("save"), file = await (await server.fetch(link.getAttribute("href")!)).blob();
  h("a", { href: URL.createObjectURL(file), download: link.download }).click();
}

// fail shows why there is no cluster, in place of the page.
function fail(e: Error): void {
  worker?.terminate();
  delete document.body.dataset.view;
  for (const view of Array.from(document.querySelectorAll("#views, .view"))) view.remove();
  at("intro").hidden = false;
  at("main").hidden = at("loading").hidden = true;
  say(at("failure"), e.message);
}

at("start").addEventListener("click", () => void start());
at("speed").addEventListener("change", () => worker.postMessage({ speed: Number(at<HTMLSelectElement>("speed").value) }));
