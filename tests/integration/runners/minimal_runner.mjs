// A runner written only from the pages in docs/protocol/. It pairs, connects, takes one job and answers its ops.
// Usage: node minimal_runner.mjs HTTP_URL CODE [IMAGE_DIGEST]
//
// With a digest it claims to have Podman and that image, because a gateway assigns workspaces to no other runner. It has
// no container, so it keeps a workspace's files in memory and never runs them: exec and render fail.
import { createHash, generateKeyPairSync, randomBytes, randomUUID, sign } from "node:crypto";

const [base, code, image = null] = process.argv.slice(2);
const host = new URL(base).hostname;
const { privateKey, publicKey } = generateKeyPairSync("ed25519");
const publicRaw = publicKey.export({ format: "jwk" }).x; // base64url of the 32 bytes

const paired = await fetch(`${base}/v1/pair`, {
  method: "POST",
  headers: { "content-type": "application/json" },
  body: JSON.stringify({ code, publicKey: publicRaw, name: "node", agentVersion: "0.1", os: "linux", arch: "amd64" }),
});
if (!paired.ok) {
  console.error(`not paired: ${paired.status}`);
  process.exit(1);
}
const { deviceId } = await paired.json();

const files = new Map();
const folders = new Set();
const answers = new Map();
let job = null;

const socket = new WebSocket(`${base.replace(/^http/, "ws")}/v1/connect`, "reelbolt.runner.v1");
const send = (type, payload, ids = {}) => socket.send(JSON.stringify({ v: 1, type, id: randomUUID(), ...ids, payload }));
const proof = () => ({ leaseEpoch: job.leaseEpoch, jobToken: job.jobToken });

socket.onopen = () => {
  const ts = new Date().toISOString();
  const nonce = randomBytes(16).toString("base64url");
  const text = `reelbolt-runner-hello-v1|${deviceId}|${ts}|${nonce}|${host}`;
  const sig = sign(null, Buffer.from(text), privateKey).toString("base64url");
  send("hello", {
    protocolVersion: "1.0",
    auth: { kind: "device", deviceId, ts, nonce, sig },
    capabilities: {
      protocolVersion: "1.0", agentVersion: "0.1", os: "linux", arch: "amd64", slots: 1,
      container: image ? "podman" : "none", runtimeImageDigest: image, ffmpegVersion: "7.0", fontsetVersion: "1",
      jobTypes: image ? Object.keys(opsOf) : ["video.compile"], maxOutputBytes: 8 * 2 ** 30,
    },
  });
};

const refuse = (code, message, retryable = false) => {
  throw { code, message, retryable };
};
const describe = (data) => ({ bytes: data.length, sha256: createHash("sha256").update(data).digest("hex") });
const isBelow = (path, folder) => folder === "" || path.startsWith(`${folder}/`);

function normalise(path, { root = false } = {}) {
  const parts = path.split("/").filter((part) => part !== "" && part !== ".");
  if (/^[/~]|[:\\\0]/.test(path) || parts.includes("..") || !(parts.length || root)) {
    refuse("invalid_path", "not a path inside the session");
  }
  return parts.join("/");
}

function store(path, data) {
  if (folders.has(path)) refuse("invalid_path", "the path is a folder");
  const parents = path.split("/").slice(0, -1).map((_, index, parts) => parts.slice(0, index + 1).join("/"));
  if (parents.some((parent) => files.has(parent))) refuse("invalid_path", "a parent is a file");
  parents.forEach((parent) => folders.add(parent));
  files.set(path, data);
  return describe(data);
}

function load(path, maxBytes, tooLarge = "file_too_large") {
  const data = files.get(normalise(path)) ?? refuse("invalid_path", "no such file");
  return data.length > maxBytes ? refuse(tooLarge, "over maxBytes") : data;
}

async function transfer(failure, url, options) {
  const response = await fetch(url, { redirect: "error", ...options }).catch(() => refuse(failure, "no answer", true));
  if (!response.ok) refuse(failure, `status ${response.status}`, response.status >= 500);
  return Buffer.from(await response.arrayBuffer());
}

const SCRIPTS = ["build", "render", "typecheck", "compositions", "lint"];
const SUBCOMMANDS = ["render", "still", "compositions"];
const noContainer = () => refuse("container_unavailable", "this runner has no container to run commands in");

const sharedOps = {
  async stage({ url, path, maxBytes = Infinity, sha256 }) {
    const name = normalise(path);
    const data = await transfer("stage_failed", url);
    if (data.length > maxBytes) refuse("file_too_large", "over maxBytes");
    if (sha256 && sha256.toLowerCase() !== describe(data).sha256) refuse("stage_failed", "the digest differs");
    return store(name, data);
  },
  async publish({ path, putUrl, maxBytes, contentType }) {
    const body = load(path, maxBytes, "output_too_large");
    await transfer("publish_failed", putUrl, { method: "PUT", headers: { "content-type": contentType }, body });
    return describe(body);
  },
  close: () => ({}),
};

const mediaOps = {
  stat({ path }) {
    const data = files.get(normalise(path));
    return { exists: data !== undefined, bytes: data?.length ?? 0 };
  },
  read({ path, maxBytes }) {
    const data = load(path, maxBytes);
    return { content: data.toString("base64"), encoding: "base64", bytes: data.length };
  },
};

const workspaceOps = {
  writeFile({ path, content, encoding }) {
    if (!["utf8", "base64"].includes(encoding)) refuse("invalid_args", "unknown encoding");
    const data = Buffer.from(content, encoding);
    if (data.toString(encoding) !== content) refuse("invalid_args", `the content is not ${encoding}`);
    return store(normalise(path), data);
  },
  readFile: (args) => ({ ...mediaOps.read(args), truncated: false }),
  listFiles({ path, depth }) {
    const folder = normalise(path ?? ".", { root: true });
    if (folder && !folders.has(folder)) refuse("invalid_path", "no such folder");
    const depthOf = (name) => name.slice(folder ? folder.length + 1 : 0).split("/").length;
    const entries = [...folders, ...files.keys()]
      .filter((name) => isBelow(name, folder) && depthOf(name) <= (depth ?? Infinity))
      .sort()
      .map((name) => ({ path: name, kind: files.has(name) ? "file" : "dir", bytes: files.get(name)?.length ?? 0 }));
    return { entries };
  },
  deletePath({ path }) {
    const name = normalise(path);
    const deleted = files.has(name) || folders.has(name);
    for (const names of [files, folders]) {
      for (const other of names.keys()) if (other === name || isBelow(other, name)) names.delete(other);
    }
    return { deleted };
  },
  exec({ command, args: [first, second, ...more] }) {
    const script = command === "npm" && first === "run" && SCRIPTS.includes(second) && more.length === 0;
    const remotion = command === "npx" && first === "remotion" && SUBCOMMANDS.includes(second);
    return script || remotion ? noContainer() : refuse("exec_not_allowed", "the command is not in the allowlist");
  },
  render({ outputName }) {
    normalise(outputName);
    return noContainer();
  },
  status() {
    const diskUsedBytes = [...files.values()].reduce((sum, data) => sum + data.length, 0);
    return { workspaceReady: false, diskUsedBytes, openProcesses: 0 };
  },
  async hydrate({ manifest }) {
    const isPresent = ({ path, sha256 }) => {
      const data = files.get(normalise(path));
      return data !== undefined && describe(data).sha256 === sha256.toLowerCase();
    };
    const missing = manifest.filter((entry) => !isPresent(entry));
    for (const entry of missing) await sharedOps.stage(entry);
    return { restored: missing.length, skipped: manifest.length - missing.length };
  },
};

const opsOf = {
  "video.compile": { ...sharedOps, ...mediaOps },
  "remotion.workspace-session": { ...sharedOps, ...workspaceOps },
};

async function answer({ opId, op, args }, sessionId) {
  if (!answers.has(opId)) {
    try {
      const ops = opsOf[job.jobType];
      if (!Object.hasOwn(ops, op)) refuse("unsupported_op", `no op ${op}`);
      answers.set(opId, { ok: true, result: await ops[op](args) });
    } catch (error) {
      const failure = !(error instanceof Error) ? error : { code: "internal_error", message: String(error), retryable: false };
      answers.set(opId, { ok: false, error: failure });
    }
  }
  send("op.response", { ...proof(), opId, ...answers.get(opId) }, { jobId: job.jobId, sessionId });
  if (op === "close") {
    send("complete", { ...proof(), outcome: "succeeded" }, { jobId: job.jobId });
    job = null;
    send("bye", { reason: "done" });
    socket.close(1000);
  }
}

const sendHeartbeat = () =>
  send("heartbeat", {
    freeSlots: job ? 0 : 1,
    running: job ? [{ jobId: job.jobId, leaseEpoch: job.leaseEpoch }] : [],
  });

socket.onmessage = async ({ data }) => {
  const { type, jobId, sessionId, payload } = JSON.parse(data);
  if (type === "welcome") {
    const heartbeats = setInterval(sendHeartbeat, payload.heartbeatSec * 1000);
    socket.addEventListener("close", () => clearInterval(heartbeats));
    send("ready", { freeSlots: 1 });
  } else if (type === "assign") {
    job = { jobId, jobType: payload.jobType, leaseEpoch: payload.leaseEpoch, jobToken: payload.jobToken };
    send("accept", proof(), { jobId });
  } else if (type === "op.request" && job?.jobId === jobId) {
    await answer(payload, sessionId);
  } else if (type === "cancel" && job?.jobId === jobId) {
    send("complete", { ...proof(), outcome: "cancelled" }, { jobId });
    job = null;
  }
};
socket.onclose = ({ code: closed, reason }) => {
  console.log(`closed ${closed} ${reason}`);
  process.exitCode = closed === 1000 ? 0 : 1;
};
