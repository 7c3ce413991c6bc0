// Adds live updates, in-place form errors, confirmations, the theme switch and the time zone. Pages also work without it.
"use strict";

const POLL_TIMEOUT_MS = 20000;

// Storage throws if the browser blocks it.
function stored(name, value) {
  try {
    if (value !== undefined) localStorage.setItem(name, value);
    return localStorage.getItem(name);
  } catch {
    return value ?? null;
  }
}

function element(tag, className, text) {
  return Object.assign(document.createElement(tag), { className, textContent: text });
}

function parse(html) {
  return new DOMParser().parseFromString(html, "text/html");
}

async function errorOf(response) {
  const fallback = { error: `The server answered with status ${response.status}.` };
  const body = await response.json().catch(() => fallback);
  return typeof body.error === "string" ? body : fallback;
}

// --- Theme

function setTheme(theme) {
  if (theme) document.documentElement.dataset.theme = theme;
}

function switchTheme() {
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  setTheme(stored("rota-theme", (document.documentElement.dataset.theme ?? system) === "dark" ? "light" : "dark"));
}

// --- Time zone

// The server formats and reads times in this zone. A page that was rendered for another one is loaded again, once.
function reportZone() {
  const page = document.documentElement.dataset;
  const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
  const isReported = () => document.cookie.split("; ").includes(`rota_zone=${zone}`);
  if (!zone || zone === page.zone || isReported()) return;
  document.cookie = `rota_zone=${zone}; path=${page.root}; max-age=31536000; samesite=lax`;
  if (isReported() && "repeatable" in page) location.reload();
}

// --- Live updates

// A form's `id` property would be its field named "id", so this reads the attribute.
function idOf(node) {
  return node.getAttribute?.("id") ?? "";
}

// Changes `old` to match `fresh`. Unchanged nodes stay, and with them the focus, scroll positions and open details.
function morph(old, fresh) {
  if (old.nodeType !== Node.ELEMENT_NODE) {
    if (old.nodeValue !== fresh.nodeValue) old.nodeValue = fresh.nodeValue;
    return;
  }
  if (old.hasAttribute("data-static") && fresh.hasAttribute("data-static")) return;
  const isUserState = (name) => name === "open";
  for (const name of old.getAttributeNames()) {
    if (!fresh.hasAttribute(name) && !isUserState(name)) old.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) {
    if (old.getAttribute(name) !== value && !isUserState(name)) old.setAttribute(name, value);
  }
  const children = [...fresh.childNodes];
  const wanted = new Set(children.map(idOf));
  for (const child of [...old.children]) if (idOf(child) && !wanted.has(idOf(child))) child.remove();
  let current = old.firstChild;
  for (const child of children) {
    const id = idOf(child);
    const match = id ? [...old.children].find((one) => idOf(one) === id) : current;
    if (!match || match.nodeName !== child.nodeName || idOf(match) !== id) {
      old.insertBefore(child, current);
      continue;
    }
    if (match === current) current = current.nextSibling;
    else old.insertBefore(match, current);
    morph(match, child);
  }
  while (current) {
    const next = current.nextSibling;
    current.remove();
    current = next;
  }
}

// An update must not move rows or fields that the user is working with.
function isBusy() {
  const main = document.querySelector("main");
  return Boolean(
    document.hidden ||
      !getSelection().isCollapsed ||
      document.querySelector("dialog[open]") ||
      main.querySelector("[data-row]:checked, [aria-busy], .form-error") ||
      (main.contains(document.activeElement) && document.activeElement.matches("input:not([type=checkbox]), textarea, select")),
  );
}

function showOutage(message) {
  const shown = document.getElementById("outage");
  if (shown?.textContent === message) return;
  shown?.remove();
  if (message) document.getElementById("notices").append(Object.assign(element("p", "notice danger", message), { id: "outage" }));
}

async function update() {
  const options = { headers: { "Rota-Live": "1" }, redirect: "manual", signal: AbortSignal.timeout(POLL_TIMEOUT_MS) };
  const response = await fetch(location.href, options);
  const isLoggedOut = response.type === "opaqueredirect" || [401, 403].includes(response.status);
  if (isLoggedOut || (response.ok && document.querySelector("[data-reload]"))) return location.reload();
  if (!response.ok) {
    if (!document.querySelector("[data-reload]")) showOutage(`${(await errorOf(response)).error} This page is out of date.`);
    return;
  }
  const fresh = parse(await response.text());
  showOutage(null);
  const main = document.querySelector("main");
  if (!isBusy() && main.dataset.live) morph(main, fresh.querySelector("main"));
}

function isLive() {
  return stored("rota-live") !== "off" || Boolean(document.querySelector("[data-reload]"));
}

let timer;

function scheduleUpdate(delayMs) {
  clearTimeout(timer);
  const seconds = Number(document.querySelector("main").dataset.live);
  document.getElementById("live")?.setAttribute("aria-pressed", isLive());
  if (!seconds) return;
  timer = setTimeout(async () => {
    if (isLive() && !isBusy()) await update().catch(() => showOutage("The console does not respond. This page is out of date."));
    scheduleUpdate();
  }, delayMs ?? seconds * 1000);
}

// --- Forms

function confirmed(question, label) {
  const dialog = document.getElementById("confirm");
  dialog.querySelector("p").textContent = question;
  dialog.querySelector("[value=yes]").textContent = label || "Confirm";
  dialog.returnValue = "no";
  dialog.showModal();
  return new Promise((resolve) => dialog.addEventListener("close", () => resolve(dialog.returnValue === "yes"), { once: true }));
}

// The form keeps its input, so that the user only has to correct it.
function showFormError(form, { error, field }) {
  const input = [...form.elements].find((one) => one.name === field && one.type !== "hidden");
  const isInPlace = Boolean(input) || form.classList.contains("stack");
  const message = element("p", `notice danger ${isInPlace ? "form-error" : "action-error"}`, error);
  message.setAttribute("role", "alert");
  (isInPlace ? form : document.getElementById("notices")).append(message);
  input?.setAttribute("aria-invalid", "true");
  input?.closest("details")?.setAttribute("open", "");
  input?.focus();
  message.scrollIntoView({ block: "nearest" });
}

function clearFormErrors() {
  for (const message of document.querySelectorAll(".form-error, .action-error")) message.remove();
  for (const input of document.querySelectorAll("[aria-invalid]")) input.removeAttribute("aria-invalid");
}

// Shows a page that is the response to a form, such as a new secret.
function showPage(html) {
  const fresh = parse(html);
  document.title = fresh.title;
  document.querySelector("main").replaceWith(fresh.querySelector("main"));
  document.querySelector("main").focus();
  scheduleUpdate();
}

async function submit(form, button) {
  let question = button?.dataset.confirm ?? form.dataset.confirm;
  const queued = button?.value === "delete" ? form.querySelectorAll("[data-queued]:checked").length : 0;
  if (queued) question += ` ${queued} of them ${queued === 1 ? "is queued and has" : "are queued and have"} yet to run.`;
  if (form.hasAttribute("aria-busy") || (question && !(await confirmed(question, button?.textContent.trim())))) return;
  clearFormErrors();
  form.setAttribute("aria-busy", "true");
  try {
    const action = button?.getAttribute("formaction") ?? form.getAttribute("action");
    const body = new URLSearchParams(new FormData(form, button));
    const response = await fetch(action, { method: "POST", body, headers: { "Rota-Form": "1" } });
    if (response.ok && response.headers.get("Content-Type")?.startsWith("text/html")) showPage(await response.text());
    else if (response.ok) return location.assign((await response.json()).location);
    else showFormError(form, await errorOf(response));
  } catch {
    showFormError(form, { error: "The console does not respond. Check whether the action took effect before you repeat it." });
  }
  form.removeAttribute("aria-busy");
}

// Over plain HTTP there is no clipboard API, so the text is selected and copied the old way.
async function copy(button) {
  const code = button.parentElement.querySelector("code");
  getSelection().selectAllChildren(code);
  const copied = await (navigator.clipboard?.writeText(code.textContent).then(() => true, () => false) ?? document.execCommand("copy"));
  button.textContent = copied ? "Copied" : "Press Ctrl+C";
}

// --- Wiring

setTheme(stored("rota-theme"));
reportZone();

document.addEventListener("DOMContentLoaded", () => {
  for (const button of document.querySelectorAll("#theme, #live")) button.hidden = false;
  const current = document.querySelector(".sidebar [aria-current]");
  if (current) current.parentElement.scrollLeft = current.offsetLeft - current.offsetWidth;
  scheduleUpdate();
  document.addEventListener("visibilitychange", () => document.hidden || scheduleUpdate(0));
});

// The back button can restore a page whose form was being submitted.
addEventListener("pageshow", () => document.querySelector("form[aria-busy]")?.removeAttribute("aria-busy"));

document.addEventListener("submit", (event) => {
  const method = event.submitter?.getAttribute("formmethod") ?? event.target.getAttribute("method");
  if (method !== "post" || event.target.hasAttribute("data-plain")) return;
  event.preventDefault();
  submit(event.target, event.submitter);
});

document.addEventListener("click", ({ target }) => {
  if (target.closest("#theme")) switchTheme();
  if (target.closest("[data-copy]")) copy(target.closest("[data-copy]"));
  if (target.closest("#live")) {
    stored("rota-live", isLive() ? "off" : "on");
    scheduleUpdate(0);
  }
  if (target.matches("[data-all-rows]")) {
    for (const box of target.closest("table").querySelectorAll("[data-row]:enabled")) box.checked = target.checked;
  }
});

// The enqueue form shows the parameters of the chosen task.
document.addEventListener("input", ({ target }) => {
  if (target.name !== "kind") return;
  for (const list of document.querySelectorAll("[data-task]")) list.hidden = list.dataset.task !== target.value.trim();
});

document.addEventListener("keydown", (event) => {
  const search = document.querySelector("[data-search]");
  if (event.key !== "/" || !search || event.target.matches("input, textarea, select")) return;
  event.preventDefault();
  search.focus();
});
