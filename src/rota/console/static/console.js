// Adds live updates, in-place form errors, confirmations, the theme switch and the time zone. Pages also work without it.
"use strict";

const POLL_TIMEOUT_MS = 20000;
const NO_RESPONSE = "The console does not respond. This page is out of date.";
const LOG_IN = "Log in again in a new tab";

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

// Links open in a new tab, so that this one keeps what was typed.
function linkToThisPage(text) {
  return Object.assign(element("a", "", text), { href: location.href.split("#")[0], target: "_blank" });
}

// A host application may redirect to its login before the console sees the request.
function isLoggedOut(response) {
  return response.status === 401 || response.type === "opaqueredirect";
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

// --- Fields

const POSTED = "form[method=post]";

// The selection of rows and static fields follow the page. They do not say what a form acts on.
function fieldsOf(form) {
  return [...form.querySelectorAll("input, textarea, select")].filter((one) => !one.matches("[name=csrf], [data-row], [data-all-rows], [data-static]"));
}

function isToggle(field) {
  return field.type === "checkbox" || field.type === "radio";
}

function valueOf(field) {
  return isToggle(field) ? field.checked : field.value;
}

// The value that the server rendered.
function defaultOf(field) {
  if (isToggle(field)) return field.defaultChecked;
  if (field.type === "select-one") return (field.querySelector("option[selected]") ?? field.options[0])?.value ?? "";
  // The browser normalizes some values, such as times, so this asks a copy.
  const copy = field.cloneNode(true);
  copy.value = field.defaultValue;
  return copy.value;
}

function isEdited(field) {
  return valueOf(field) !== defaultOf(field);
}

function labelOf(field) {
  const text = field.closest(".field")?.querySelector("span") ?? field.closest("label");
  return (text?.textContent ?? field.getAttribute("aria-label") ?? "").trim().replace(/\s+/g, " ").replace(/ \([^()]*\)$/, "");
}

// Two forms with the same signature do the same, and offer the same fields with the same values.
function signatureOf(form) {
  const fields = fieldsOf(form).map((one) => [one.name, one.type, labelOf(one), defaultOf(one), isToggle(one) && one.value]);
  const buttons = [...form.querySelectorAll("button[name], button[formaction]")].map((one) => [one.value, one.getAttribute("formaction")]);
  return JSON.stringify([form.getAttribute("action"), fields, buttons]);
}

// What a form acts on, whatever its present values are.
function subjectOf(form) {
  const hidden = fieldsOf(form).filter((one) => one.type === "hidden" && one.name !== "seen");
  return JSON.stringify([form.getAttribute("action"), idOf(form), hidden.map((one) => [one.name, one.value])]);
}

function editedForms() {
  return [...document.querySelectorAll(`main ${POSTED}`)].filter((form) => fieldsOf(form).some(isEdited));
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
  const isForm = old.matches(POSTED) || fresh.matches(POSTED);
  if (isForm && signatureOf(old) !== signatureOf(fresh)) return old.replaceWith(fresh);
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

// Shows the content of a fresh page around the `kept` forms, which stay exactly as they are. If one of them is no longer
// on that page in the same shape, this changes nothing and returns false.
function showAround(kept, fresh) {
  const main = document.querySelector("main");
  const candidates = [...fresh.querySelectorAll(`main ${POSTED}`)];
  for (const [number, form] of kept.entries()) {
    const twin = candidates.find((one) => !one.hasAttribute("data-twin") && signatureOf(one) === signatureOf(form));
    if (!twin) return false;
    twin.setAttribute("data-twin", number);
    while (twin.closest("[data-static]")) twin.closest("[data-static]").removeAttribute("data-static");
  }
  const focused = document.activeElement;
  for (const form of kept) form.replaceWith(form.cloneNode(true));
  morph(main, fresh.querySelector("main"));
  for (const [number, form] of kept.entries()) main.querySelector(`[data-twin="${number}"]`).replaceWith(form);
  if (focused !== document.activeElement) focused.focus({ preventScroll: true });
  return true;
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

// Says why the page is out of date. Null removes the notice.
function showOutage(message, { tone = "danger", link } = {}) {
  const shown = document.getElementById("outage");
  if (shown?.firstChild.textContent === message) return;
  shown?.remove();
  if (!message) return;
  const notice = Object.assign(element("p", `notice ${tone}`, message), { id: "outage" });
  if (link) notice.append(" ", linkToThisPage(link));
  document.getElementById("notices").append(notice);
}

function fetchThisPage() {
  return fetch(location.href, { headers: { "Rota-Live": "1" }, redirect: "manual", signal: AbortSignal.timeout(POLL_TIMEOUT_MS) });
}

async function update() {
  const response = await fetchThisPage();
  if (document.querySelector("[data-reload]")) {
    if (response.status < 500) location.reload();
    return;
  }
  if (isLoggedOut(response)) return showOutage("Your session has ended, so this page is out of date.", { link: LOG_IN });
  if (response.status === 403 && !editedForms().length) return location.reload();
  if (!response.ok) return showOutage(`${(await errorOf(response)).error} This page is out of date.`);
  const fresh = parse(await response.text());
  if (isBusy() || !document.querySelector("main").dataset.live) return;
  if (showAround(editedForms(), fresh)) return showOutage(null);
  const message = "This page is out of date: the form in which you typed has changed or is gone.";
  showOutage(message, { tone: "warning", link: "Open the current page in a new tab" });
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
    if (isLive() && !isBusy()) await update().catch(() => showOutage(NO_RESPONSE));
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

function inputOf(form, name) {
  return [...form.querySelectorAll("input:not([type=hidden]), textarea, select")].find((one) => one.name === name);
}

// Quoted text, which is the user's, or a word with what marks it as a parameter's name.
const PARAMETER = /(?<!\w)(?:'[^']*'|"[^"]*"|`[^`]*`)|(?<![\w.$])(Invalid |The field )?([a-z][a-z0-9_]*)\b(=|:| is required)?/g;

// Messages name the API's parameters. This puts the labels of the form's fields in their place.
function withLabels(form, message) {
  // The rest of an error in a JSON value names the value's own keys.
  const isAboutJson = /^Invalid (payload|value|data|metadata)\b/.test(message);
  return message.replace(PARAMETER, (text, before = "", name, after = "") => {
    const input = name && inputOf(form, name);
    const isParameter = (before && after) || (!isAboutJson && (name?.includes("_") || after === "="));
    if (!input || !isParameter || !labelOf(input)) return text;
    const label = input.type === "radio" ? input.closest("fieldset")?.querySelector("legend")?.textContent.trim() : labelOf(input);
    return label ? `${before}“${label}”${after === "=" ? " = " : after}` : text;
  });
}

function showMessage(form, message, isInPlace) {
  message.classList.add(isInPlace ? "form-error" : "action-error");
  (isInPlace ? form : document.getElementById("notices")).append(message);
}

// The form keeps its input, so that the user only has to correct it. `remedy` is a link or a button.
function showFormError(form, { error, field }, remedy) {
  const input = inputOf(form, field);
  const message = element("p", "notice danger", withLabels(form, error));
  if (remedy) message.append(" ", remedy);
  message.setAttribute("role", "alert");
  showMessage(form, message, Boolean(input) || form.classList.contains("stack"));
  input?.setAttribute("aria-invalid", "true");
  input?.closest("details")?.setAttribute("open", "");
  input?.focus();
  message.scrollIntoView({ block: "nearest" });
}

function clearFormErrors() {
  for (const message of document.querySelectorAll(".form-error, .action-error")) message.remove();
  for (const input of document.querySelectorAll("[aria-invalid]")) input.removeAttribute("aria-invalid");
}

async function showRefusal(form, response) {
  if (isLoggedOut(response)) {
    return showFormError(form, { error: "Your session has ended, so nothing was changed. This tab keeps your input." }, linkToThisPage(LOG_IN));
  }
  const refusal = await errorOf(response);
  if (refusal.field !== "seen") return showFormError(form, refusal);
  const label = fieldsOf(form).some(isEdited) ? "Load the current values and keep my changes" : "Load the current values";
  const button = Object.assign(element("button", "small", label), { type: "button" });
  button.addEventListener("click", () => loadCurrentValues(form).catch(() => showOutage(NO_RESPONSE)));
  showFormError(form, refusal, button);
}

function changeOf(field) {
  const stored = defaultOf(field);
  let change = `is now ${stored || "empty"}`;
  if (isToggle(field)) change = `is now ${stored ? "on" : "off"}`;
  if (field.type === "textarea") change = "has changed";
  return `“${labelOf(field)}” ${change}${isEdited(field) ? ", and your value would replace that" : ""}.`;
}

// Copies the user's edits to the current version of a form. Returns a sentence for each value that another user changed.
function copyEdits(form, current) {
  const keyOf = (field) => JSON.stringify([field.name, field.type, isToggle(field) && field.value]);
  const fields = new Map(fieldsOf(form).map((one) => [keyOf(one), one]));
  const changes = [];
  for (const field of fieldsOf(current)) {
    const old = fields.get(keyOf(field));
    if (!old || field.type === "hidden") continue;
    const stored = defaultOf(field);
    if (isEdited(old)) field[isToggle(field) ? "checked" : "value"] = valueOf(old);
    if (stored !== defaultOf(old)) changes.push(changeOf(field));
    if (isEdited(old) || stored !== defaultOf(old)) field.closest("details")?.setAttribute("open", "");
  }
  return changes;
}

// The way forward from a stale form: the fields that the user has not edited get their stored values.
async function loadCurrentValues(form) {
  const response = await fetchThisPage();
  clearFormErrors();
  if (!response.ok && response.status !== 404) return showRefusal(form, response);
  const fresh = parse(response.ok ? await response.text() : "");
  const twin = [...fresh.querySelectorAll(`main ${POSTED}`)].find((one) => subjectOf(one) === subjectOf(form));
  if (!twin) return showFormError(form, { error: "This form no longer applies. Copy what you want to keep before you leave the page." });
  const current = document.importNode(twin, true);
  const changes = copyEdits(form, current);
  form.replaceWith(current);
  if (showAround([...new Set([current, ...editedForms()])], fresh)) showOutage(null);
  const text = ["The form has the current values, and is not saved yet.", ...changes].join(" ");
  const message = Object.assign(element("p", "notice warning", text), { tabIndex: -1 });
  message.append(" ", linkToThisPage("Compare in a new tab"));
  showMessage(current, message, current.classList.contains("stack"));
  message.focus();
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
  const question = button?.dataset.confirm ?? form.dataset.confirm;
  // The request is fixed now, so that a confirmation acts on what the user clicked.
  const action = button?.getAttribute("formaction") ?? form.getAttribute("action");
  const body = new URLSearchParams(new FormData(form, button));
  if (form.hasAttribute("aria-busy") || (question && !(await confirmed(question, button?.textContent.trim())))) return;
  clearFormErrors();
  form.setAttribute("aria-busy", "true");
  try {
    const response = await fetch(action, { method: "POST", body, headers: { "Rota-Form": "1" }, redirect: "manual" });
    if (response.ok && response.headers.get("Content-Type")?.startsWith("text/html")) showPage(await response.text());
    else if (response.ok) return location.assign((await response.json()).location);
    else await showRefusal(form, response);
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
  for (const error of document.querySelectorAll("form[method=get] p[role=alert]")) error.textContent = withLabels(error.closest("form"), error.textContent);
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
