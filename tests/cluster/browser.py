"""Runs `lockfs web` and Chromium on one node of a cluster, and controls the browser through WebDriver. Neither can
reach the outside network, and both end with the node's namespaces."""

import base64
import http.client
import json
import os
import shutil
import tempfile

import cluster_test as c
from cluster_test import t

DRIVER_PORT = 9515
FLAGS = ["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
         "--disable-component-update", "--disable-sync", "--no-sandbox"]  # these tests run as root
ENTER, ESCAPE, TAB = "\ue007", "\ue00c", "\ue004"


def _ask_driver(method, path, body):
    connection = http.client.HTTPConnection("127.0.0.1", DRIVER_PORT, timeout=55)
    connection.request(method, path, None if body is None else json.dumps(body))
    return json.load(connection.getresponse())["value"]


t.AGENT_CALLS.update(ask_driver=_ask_driver)


def is_installed():
    return shutil.which("chromium") is not None and shutil.which("chromedriver") is not None


def start(node, script):
    """Starts a script on the node, in which `lockfs` is the tool and $M the mount."""
    environment = {"PATH": t.BUILD + ":" + os.environ["PATH"], "M": node.mount}
    return c.Process(node.init, ["bash", "-c", script], t.base() + "/scripts.log", environment)


def run(node, script):
    if start(node, script).wait() != 0:
        raise RuntimeError("%s: %s" % (script, t.cat(t.base() + "/scripts.log")[-500:]))


def serve(node, tool="lockfs", options="--mount $M"):
    """Returns the process of `lockfs web`, and the address that it has printed."""
    printed = tempfile.mkstemp(dir=t.base())[1]
    server = start(node, "exec %s web %s >%s" % (tool, options, printed))
    return server, t.wait_until(lambda: t.cat(printed).strip())


class Browser:
    def __init__(self, node):
        home = tempfile.mkdtemp(dir=t.base())
        self.agent = node.agent()
        c.Process(node.init, ["chromedriver", "--port=%d" % DRIVER_PORT], home + "/driver.out",
                  {"HOME": home, "TMPDIR": home, "LD_PRELOAD": ""})
        t.eventually(self.agent.ask_driver, "GET", "/status", None)
        self.session = ""
        self.session = "/" + self._ask("", capabilities={"alwaysMatch": {
            "goog:chromeOptions": {"args": [*FLAGS, "--user-data-dir=" + home + "/profile"]},
            "goog:loggingPrefs": {"browser": "ALL"}}})["sessionId"]
        self.set_viewport(1280, 900)

    def _ask(self, path, **body):
        value = self.agent.ask_driver("POST", "/session" + self.session + path, body)
        if isinstance(value, dict) and "error" in value:
            raise RuntimeError("%s: %s" % (path, value["message"]))
        return value

    def devtools(self, command, **parameters):
        return self._ask("/goog/cdp/execute", cmd=command, params=parameters)

    def close(self):
        self.agent.ask_driver("DELETE", "/session" + self.session, None)

    def open(self, address):
        self._ask("/url", url=address)

    def set_viewport(self, width, height, scheme="light"):
        self.devtools("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)
        self.devtools("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def evaluate(self, script, *arguments):
        """Runs `script` as the body of a JavaScript function, and returns its result. A promise is awaited."""
        return self._ask("/execute/sync", script=script, args=arguments)

    def texts(self, selector):
        """Returns the visible text of each matching element, with white space collapsed."""
        found = self.evaluate("return [...document.querySelectorAll(arguments[0])].map((e) => e.innerText ?? e.textContent)",
                              selector)
        return [" ".join(text.split()) for text in found]

    def shows(self, selector, *parts):
        """Waits until a matching element contains all of `parts`. Returns False on a timeout."""
        found = t.comes_true(lambda: any(all(part in text for part in parts) for text in self.texts(selector)))
        if not found:
            t.note("%s shows %r" % (selector, self.texts(selector)[:20]))
        return found

    def press(self, keys):
        actions = [{"type": kind, "value": key} for key in keys for kind in ("keyDown", "keyUp")]
        self._ask("/actions", actions=[{"type": "key", "id": "keyboard", "actions": actions}])

    def console_errors(self):
        """The errors in the console since the last call."""
        return [entry["message"] for entry in self._ask("/se/log", type="browser") if entry["level"] == "SEVERE"]

    def save_picture(self, path):
        with open(path, "wb") as file:
            file.write(base64.b64decode(self.devtools("Page.captureScreenshot")["data"]))
