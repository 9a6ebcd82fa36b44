package main

// identityBugs are in the handling of JWTs.
func identityBugs() []bug {
	const keyring, simulation = "internal/server/oidc/keyring.go", clusterSimulation + " only=shop with=secure,jwt"
	return []bug{
		{"jwt-keys-not-stored", "a node forgets the issuer's keys when it restarts", simulation, []edit{{
			keyring, `k.cfg.Dir != "" && s.JWKSFile == ""`, "false",
		}}},
		{"jwt-rotation-ignored", "an unknown key does not trigger a fetch", simulation, []edit{{
			keyring, "time.Since(c.triggered[reason]) >= minFetchInterval", "false",
		}}},
		{"jwt-never-expires", "a JWT is accepted after it has expired", simulation, []edit{{
			"internal/server/oidc/verifier.go", "!now.Before(i.Deadline(t))", "false",
		}}},
	}
}
