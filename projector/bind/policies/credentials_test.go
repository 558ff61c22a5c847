package policies_test

import (
	"crypto/sha1"
	"strings"
	"testing"
)

// secret adds a Secret with some entries of a YAML map.
func (s *site) secret(name, entries string) {
	s.document("{apiVersion: v1, kind: Secret, metadata: {name: %s}, stringData: {%s}}", name, entries)
}

// htpasswd returns the line for a user.
func htpasswd(user, password string) string {
	sum := sha1.Sum([]byte(password))
	return user + ":{SHA}" + encoded(sum[:])
}

func basic(user, password string) string {
	return "Authorization: Basic " + encoded([]byte(user+":"+password))
}

func TestPasswords(t *testing.T) {
	s := newSite(t)
	s.secret("users", `.htpasswd: "# staff\n`+htpasswd("ann", "a")+`\r\n\n`+htpasswd("bob", "b")+`\n"`)
	s.secret("nginx", "auth: '"+htpasswd("ann", "a")+"'")
	s.secret("nobody", ".htpasswd: ''")
	s.governed("admin", "basicAuth: {users: {name: users}, realm: Staff only, forwardUsernameHeader: X-User}")
	s.governed("moved", "basicAuth: {users: {name: nginx}}")
	s.governed("empty", "basicAuth: {users: {name: nobody}}")
	s.governed("audit", "basicAuth: {users: {name: users}, forwardUsernameHeader: X-User}, mode: Audit")
	s.start()
	s.each(func(t *testing.T, c *client) {
		expect(t, c.ask("GET /admin"), "status 401", `Www-Authenticate: Basic realm="Staff only"`, notServed)
		expect(t, c.ask("GET /admin", webSocket...), "status 401")
		expect(t, c.ask("GET /admin", basic("ann", "b")), "status 401")
		expect(t, c.ask("GET /admin", basic("#", "")), "status 401")
		expect(t, c.ask("GET /admin", basic("ann", "a"), "X-User: root"), "X-User:[ann]")
		expect(t, c.ask("GET /admin", basic("bob", "b")), "X-User:[bob]")
		expect(t, c.ask("GET /moved", basic("ann", "a")), served)
		expect(t, c.ask("GET /moved", basic("bob", "b")), "status 401")
		expect(t, c.ask("GET /empty", basic("ann", "a")), "status 401")
		expect(t, c.ask("GET /audit", "X-User: root"), served, "!X-User")
	})
	for _, kind := range kinds {
		eventually(t, s.refusals, "east/default/audit-"+strings.ToLower(kind)+"/audit/basic-auth:1")
	}
}

func TestAPIKeys(t *testing.T) {
	s := newSite(t)
	s.secret("keys", `shop: "one\n", bank: two`)
	s.secret("more", "again: one, mail: 'th:ree'")
	s.secret("none", "")
	s.governed("api", "apiKeyAuth: {credentialRefs: [{name: keys}, {name: more}], forwardClientIDHeader: X-Client}")
	s.governed("hidden", "apiKeyAuth: {credentialRefs: [{name: keys}], extractFrom: [{headers: [Authorization], params: [key]}], sanitize: true}")
	s.governed("cookie", "apiKeyAuth: {credentialRefs: [{name: keys}], extractFrom: [{cookies: [key]}]}")
	s.governed("empty", "apiKeyAuth: {credentialRefs: [{name: none}]}")
	s.governed("limited", "apiKeyAuth: {credentialRefs: [{name: keys}]}, rateLimit: {local: [{requests: 1, unit: Day, per: {header: X-API-Key}}]}")
	s.start()
	s.each(func(t *testing.T, c *client) {
		expect(t, c.ask("GET /api"), "status 401", notServed)
		expect(t, c.ask("GET /api", "X-API-Key: shop"), "status 401")
		expect(t, c.ask("GET /api?key=one"), "status 401")
		expect(t, c.ask("GET /api", "X-API-Key: one", "X-Client: bank"), "X-Client:[shop]")
		expect(t, c.ask("GET /api", "X-API-Key: th:ree"), "X-Client:[mail]")
		expect(t, c.ask("GET /hidden", "Authorization: Bearer two"), served, "!two")
		expect(t, c.ask("GET /hidden?key=two&page=1"), "app got GET /hidden?page=1 ", "!two")
		expect(t, c.ask("GET /cookie", "Cookie: a=b; key=two"), served)
		expect(t, c.ask("GET /cookie", "Cookie: key=three"), "status 401")
		expect(t, c.ask("GET /empty", "X-API-Key: one"), "status 401")
		expect(t, c.ask("GET /limited", "X-API-Key: one"), served)
		expect(t, c.ask("GET /limited", "X-API-Key: one"), "status 429")
		expect(t, c.ask("GET /limited", "X-API-Key: two"), served)
	})
	eventually(t, s.refusals, "east/default/limited-mapping/rate-limit:1")
}

func TestBadSecretsCloseOnlyTheirRoutes(t *testing.T) {
	s := newSite(t)
	s.routes("root", "app")
	ann := htpasswd("ann", "a")
	passwords := map[string]string{
		"bcrypt": `auth: "` + ann + `\nbob:$2y$05$hidden"`,
		"twice":  `auth: "` + ann + `\n` + ann + `"`,
		"other":  "users: '" + ann + "'",
	}
	for name, entries := range passwords {
		s.secret(name, entries)
		s.governed(name, "basicAuth: {users: {name: "+name+"}}")
	}
	s.secret("same", "a: hidden, b: hidden")
	s.governed("same", "apiKeyAuth: {credentialRefs: [{name: same}]}")
	s.governed("missing", "basicAuth: {users: {name: missing}}")
	s.governed("login", "oidc: {provider: {issuer: 'https://id.test'}, clientID: a, clientSecret: {name: missing}}")
	s.governed("audit", "basicAuth: {users: {name: missing}}, mode: Audit")
	expect(t, s.startAnyway(), "line 2 has no hash of the kind {SHA}", `"a" and "b" have the same key`, "the routes answer 503", "!hidden")
	s.each(func(t *testing.T, c *client) {
		for _, name := range []string{"bcrypt", "twice", "other", "same", "missing", "login"} {
			expect(t, name+" "+c.ask("GET /"+name, basic("ann", "a"), "X-API-Key: hidden"), "status 503", notServed)
		}
		expect(t, c.ask("GET /audit"), served)
		expect(t, c.ask("GET /"), served)
	})
}

func TestLoginsConflict(t *testing.T) {
	s := newSite(t)
	id, provider := s.provider("id")
	s.secret("users", "auth: '"+htpasswd("ann", "a")+"'")
	s.secret("keys", "shop: one")
	const (
		password = "basicAuth: {users: {name: users}}"
		login    = "oidc: {provider: {issuer: 'https://id.test'}, clientID: a, clientSecret: {name: a}}"
	)
	token := "jwt: {providers: [" + provider + "]}"
	for name, two := range map[string][2]string{
		"header": {token, password}, "redirect": {login, login},
		"both": {password, "apiKeyAuth: {credentialRefs: [{name: keys}]}"}, "tokens": {token, token}, "audit": {token, password + ", mode: Audit"},
	} {
		s.governed(name, two[0])
		for _, kind := range kinds {
			s.add("RoutePolicy", name+"-younger-"+strings.ToLower(kind), "targetRefs: [{kind: %s, name: %s}], %s", kind, name, two[1])
		}
	}
	findings := s.startAnyway()
	s.each(func(t *testing.T, c *client) {
		kind := strings.TrimSuffix(c.host, ".test")
		expect(t, findings, "header-younger-"+kind+" spec RoutePolicy default/header-"+kind+" uses the header authorization too",
			"redirect-younger-"+kind+" spec RoutePolicy default/redirect-"+kind+" redirects to a login too")
		expect(t, c.ask("GET /header", bearer(id, nil)), "status 503")
		expect(t, c.ask("GET /both", basic("ann", "a")), "status 401")
		expect(t, c.ask("GET /both", "X-API-Key: one"), "status 401")
		expect(t, c.ask("GET /both", basic("ann", "a"), "X-API-Key: one"), served)
		expect(t, c.ask("GET /tokens", bearer(id, nil)), served)
		expect(t, c.ask("GET /audit", bearer(id, nil)), served)
	})
}

func TestALoginNeedsARouteForItsCallback(t *testing.T) {
	const login = "oidc: {provider: {issuer: 'https://id.test'}, clientID: a, clientSecret: {name: a}"
	s := newSite(t)
	s.governed("root", login+"}")
	s.governed("lost", login+"}")
	s.governed("own", login+", redirectURL: 'https://app.test/own/back'}")
	findings := s.compile()
	for _, kind := range kinds {
		rest := strings.ToLower(kind) + " spec.oidc.redirectURL"
		expect(t, findings, "lost-"+rest, "!root-"+rest, "!own-"+rest)
	}
}
