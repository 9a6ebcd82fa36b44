package compat

// These pages have blocks that are not listed as samples.
const (
	recipesPage = "docs/recipes.md" // TestRecipes runs them
	redisPage   = "docs/redis.md"   // they use Redis libraries instead of the clients
)

const (
	importPython     = "from surroundings import *"
	importTypeScript = `import {
  billing, computeForAMinute, db, loadRates, publish, schedule, send, show, source, stop, stopAfter, train, transfer,
} from "./surroundings.js";`
	importLocks = `import { locks } from "coordd";`
	newClient   = `import { Client } from "coordd"; await using client = new Client();`
	runPytest   = `if __name__ == "__main__": exit(pytest.main(["-p", "coordd.pytest_plugin", __file__]))`
	noTypes     = "// @ts-nocheck\n" // for JavaScript that is not valid strict TypeScript
)

// samples lists the other Python, JavaScript and TypeScript blocks in the manual of the previous release.
var samples = []sample{
	{"clients/python/README.md", 0, "", "", `token is [1-9]`},
	{"clients/typescript/README.md", 0, "", "", `token [1-9]\d*n`},

	{"docs/python.md", 0, "", "", `token is [1-9]`},
	{"docs/python.md", 1, importPython, `print("version", version)`, `stored 42 new [1-9]\d*\nversion 7`},
	{"docs/python.md", 2, importPython, "    print(len(addresses), addresses[0])\n    break", `nobody owns it now\n16 None`},
	{"docs/python.md", 3, importPython, "", `writing 2 with token [1-9]`},
	{"docs/python.md", 4, importPython, `print(connection.in_transaction, *connection.execute("SELECT total FROM orders"))`, `False \(90,\)`},
	{"docs/python.md", 5, importPython, `print(cursor.execute("SELECT total, token FROM orders, coord_fence").fetchone())`, `\(110, [1-9]`},
	{"docs/python.md", 6, "import pytest", runPytest, `1 passed`},

	{"docs/typescript.md", 0, "", "", `token [1-9]\d*n`},
	{"docs/typescript.md", 1, importLocks, `console.log("token", hold.token);`, `transferred [1-9]\d*n\ntoken [1-9]\d*n`},
	{"docs/typescript.md", 2, importLocks, "", `published 42 [1-9]\d*n`},
	{"docs/typescript.md", 3, importLocks, "", `INSERT orders/42 [1-9]\d*\nSELECT\nUPDATE 110\nCOMMIT`},
	{"docs/typescript.md", 4, "", "console.log(rates);", `trained 0 1\n\{ USD: 2 \}`},
	{"docs/typescript.md", 5, newClient, "console.log(rates);", `loaded [1-9]\d*n\n\{ USD: 2 \}`},
	{"docs/typescript.md", 6, newClient + "stopAfter(1);", "", `scheduled [1-9]\d*n\nnobody leads`},
	{"docs/typescript.md", 7, newClient + "stopAfter(2);", "", `no owner\nno owner`},
	{"docs/typescript.md", 8, newClient + "stopAfter(1);", `console.log("done");`, `sent ada\ndone`},
	{"docs/typescript.md", 9, newClient + "stopAfter(1);", "", `checkout true`},
	{"docs/typescript.md", 10, newClient, `process.emit("SIGTERM");
await client.locks.acquire("late").catch((error) => show(error.name));`, `ClientClosedError`},
	{"docs/typescript.md", 11, newClient, `const hold = await client.locks.acquire("stolen");
hold.signal.onabort = () => hold.release().catch(() => {});
await client.locks.request("stolen", { steal: true }, () => {});`, `coordd:lost`},

	{"docs/frameworks.md", 0, importPython + "\nfrom django.conf import settings\nfrom django.http import HttpResponse",
		"settings.configure()\nprint(invoice(None, 'django').content)", `printed 7 0\nb'7'`},
	{"docs/frameworks.md", 1, importPython + "\nimport asyncio\nfrom fastapi import Depends, FastAPI",
		"asyncio.run(post(app, '/async'))", `printed 7 0\n200`},
	{"docs/frameworks.md", 2, importPython + "\nimport asyncio\nfrom fastapi import Depends, FastAPI\nfrom fastapi.responses import RedirectResponse",
		"asyncio.run(post(app, '/sync'))", `307 .*/sync/print/7`},
	{"docs/frameworks.md", 3, importPython + "\nfrom celery import signals",
		"with client.lock('celery'): pass\nsignals.worker_process_shutdown.send(None)\nprint_error(client.lock('celery').acquire)", `^ClientClosed`},
	{"docs/frameworks.md", 4, importPython + "\nimport multiprocessing", `if __name__ == "__main__": main()`, `printed 7 0\nserved 7`},
	{"docs/frameworks.md", 5, noTypes + `import { createServer } from "node:http"; import { Client } from "coordd";`,
		`server.listen(0, "127.0.0.1", async () => {
  const response = await fetch("http://127.0.0.1:" + server.address().port + "/node");
  show(response.status, await response.text());
  process.emit("SIGTERM");
});`, `printed 7 0\n200 7`},
}
