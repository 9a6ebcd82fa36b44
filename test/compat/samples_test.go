package compat

import "slices"

const (
	importPython = "from surroundings import *"
	importLocks  = `import { locks } from "coordd";`
	newClient    = `import { Client } from "coordd"; await using client = new Client();`
	runPytest    = `if __name__ == "__main__": exit(pytest.main(["-p", "coordd.pytest_plugin", __file__]))`
	noTypes      = "// @ts-nocheck\n" // for JavaScript that is not valid strict TypeScript
)

var manual020 = manual{
	recipes:      "docs/languages.md",
	redis:        []block{{"README.md", 2}, {"docs/redis.md", 0}, {"docs/redis.md", 1}},
	surroundings: "ca6b221",
	imports:      "computeForAMinute, db, pay, publish, revokeLeader, send, source, train",
	samples: []sample{
		{"README.md", 0, importPython, "", `paid 42 [1-9]`},
		{"README.md", 1, "", "", `paid 42 [1-9]\d*n`},
		{"clients/python/README.md", 0, "", "", `token is [1-9]`},
		{"clients/typescript/README.md", 0, "", "", `token [1-9]\d*n`},
		{"docs/python.md", 0, "", "", `token is [1-9]`},
		{"docs/python.md", 1, importPython, "", `updated 1`},
		{"docs/python.md", 2, "import pytest", runPytest, `1 passed`},
		{"docs/typescript.md", 0, "", "", `token [1-9]\d*n`},
		{"docs/typescript.md", 1, importLocks, `console.log("token", hold.token);`, `token [1-9]\d*n`},
		{"docs/typescript.md", 2, importLocks, "", `published 42 [1-9]\d*n`},
		{"docs/typescript.md", 3, importLocks + `await locks.request("orders/42", async (lock) => {`, "});", `updated paid [1-9]`},
		{"docs/typescript.md", 4, `void revokeLeader(); // the end of the sample then reports the loss
		process.on("uncaughtException", (error) => console.log(error.name));`, `console.log("done");`, `trained 0\ndone\nHoldLostError`},
		{"docs/typescript.md", 5, `import { Client } from "coordd";
const client = new Client();
for (const to of ["one", "two", "last"]) await client.queue("mail").put({ to });`, "", `sent one\nsent two\nsent last`},
	},
}

var manual030 = manual{
	recipes:      "docs/recipes.md",
	redis:        []block{{"docs/redis.md", 0}, {"docs/redis.md", 1}},
	surroundings: "11a6ab38",
	imports:      "billing, computeForAMinute, db, loadRates, publish, schedule, send, show, source, stop, stopAfter, train, transfer",
	samples: []sample{
		{"clients/python/README.md", 0, "", "", `token is [1-9]`},
		{"clients/typescript/README.md", 0, "", "", `token [1-9]\d*n`},

		{"docs/python.md", 0, "", "", `token is [1-9]`},
		{"docs/python.md", 1, importPython, `print("version", version)`, `stored 42 new [1-9]\d*\nversion 7`},
		{"docs/python.md", 2, importPython, "    print(len(addresses), addresses[0])\n    break", `nobody owns it now\n16 None`},
		{"docs/python.md", 3, importPython, `print(cursor.execute("SELECT total, token FROM orders, coord_fence").fetchone())`, `\(110, [1-9]`},
		{"docs/python.md", 4, "import pytest", runPytest, `1 passed`},

		{"docs/typescript.md", 0, "", "", `token [1-9]\d*n`},
		{"docs/typescript.md", 1, importLocks, `console.log("token", hold.token);`, `transferred [1-9]\d*n\ntoken [1-9]\d*n`},
		{"docs/typescript.md", 2, importLocks, "", `published 42 [1-9]\d*n`},
		{"docs/typescript.md", 3, importLocks, "", `INSERT orders/42 [1-9]\d*\nSELECT\nUPDATE 110\nCOMMIT`},
		{"docs/typescript.md", 4, "", "console.log(rates);", `trained 0 1\ntrained 0\n\{ USD: 2 \}`},
		{"docs/typescript.md", 5, newClient, "console.log(rates);", `loaded [1-9]\d*n\n\{ USD: 2 \}`},
		{"docs/typescript.md", 6, newClient + "stopAfter(1);", "", `scheduled [1-9]\d*n\nnobody leads`},
		{"docs/typescript.md", 7, newClient + "stopAfter(2);", "", `no owner\nno owner`},
		{"docs/typescript.md", 8, newClient + "stopAfter(1);", `console.log("done");`, `sent ada\ndone`},
		{"docs/typescript.md", 9, newClient + "stopAfter(1);", "", `checkout true`},
		{"docs/typescript.md", 10, newClient, `process.emit("SIGTERM");
await client.locks.acquire("late").catch((error) => show(error.name));`, `ClientClosedError`},
		{"docs/typescript.md", 11, "", "", `wants a at .*sample`},
		{"docs/typescript.md", 12, newClient, `const hold = await client.locks.acquire("stolen");
hold.signal.onabort = () => hold.release().catch(() => {});
await client.locks.request("stolen", { steal: true }, () => {});`, `coordd:lost`},

		{"docs/frameworks.md", 0, importPython + "\nfrom django.conf import settings\nfrom django.http import HttpResponse",
			"settings.configure()\nprint(invoice(None, 'django').content)", `printed 7 0\nb'7'`},
		{"docs/frameworks.md", 1, importPython + "\nimport asyncio\nfrom fastapi import Depends, FastAPI",
			"asyncio.run(post(app, '/async'))", `printed 7 0\n200`},
		{"docs/frameworks.md", 2, importPython + "\nimport asyncio\nfrom fastapi import Depends, FastAPI\nfrom fastapi.responses import RedirectResponse",
			"asyncio.run(post(app, '/sync'))", `307 .*/sync/print/7`},
		{"docs/frameworks.md", 3, importPython + "\nfrom celery import Celery, signals",
			"print(invoice('celery'))\nclose_client()", `printed 7 0\n7`},
		{"docs/frameworks.md", 4, importPython + "\nimport multiprocessing", `if __name__ == "__main__": main()`, `printed 7 0\nserved 7`},
		{"docs/frameworks.md", 5, noTypes + `import { createServer } from "node:http"; import { Client } from "coordd";`,
			`server.listen(0, "127.0.0.1", async () => {
  const response = await fetch("http://127.0.0.1:" + server.address().port + "/node");
  show(response.status, await response.text());
  process.emit("SIGTERM");
});`, `printed 7 0\n200 7`},
		{"docs/frameworks.md", 6, `import { Client } from "coordd"; import { expect, onTestFinished, test, vi } from "./vitest.js";`, "", `passed: a hold outlasts`},
	},
}

var manual040 = manual030.withInserted(
	sample{"docs/python.md", 1, "", `    print(client.queue("thumbnails").qsize())`, `^10000\n`},
	sample{"docs/typescript.md", 9, newClient + `const before = await client.queue("thumbnails").size();`,
		`show(await client.queue("thumbnails").size() - before);`, `^10000\n`},
	sample{"docs/typescript.md", 11, newClient, `show("ready");`, `^ready\n`},
)

// withInserted returns the manual of a later release that has additional blocks. They must be in page order.
func (m *manual) withInserted(samples ...sample) manual {
	next := *m
	next.samples = slices.Clone(m.samples)
	for _, added := range samples {
		for i, s := range next.samples {
			if s.page == added.page && s.index >= added.index {
				next.samples[i].index++
			}
		}
		next.samples = append(next.samples, added)
	}
	return next
}
