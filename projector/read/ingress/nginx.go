package ingress

// nginxTable has the annotations of ingress-nginx, for classes that were not handed over from it.
var nginxTable = newTable(nginxRows...)

var nginxRows = []row{
	is(redirectsWithTLS, unlessFalse, "ssl-redirect"),
	is(redirects, boolean, "force-ssl-redirect"),
	is(setsProtocol, backendProtocol, "backend-protocol"),
	is(usesAddress, boolean, "service-upstream"),
	is(makesCanary, boolean, "canary"),
	is(makesRegex, boolean, "use-regex"),
	is(makesRegex, anyText, "rewrite-target"),
	is(addsAliases, anyText, "server-alias"),

	// The options of a protection close too: one that is incomplete was still meant to guard something.
	onPaths(authentication, anyText, "auth-type auth-secret auth-url auth-signin auth-snippet satisfy auth-*"),
	onPaths(authentication, boolean, "enable-global-auth"),
	onHosts(clientCertificates, anyText, "auth-tls-secret auth-tls-*"),
	onHosts(clientCertificates, unless("off"), "auth-tls-verify-client"),
	onPaths(addressList, allowList, "whitelist-source-range allowlist-source-range"),
	onPaths(addressList, anyText, "denylist-source-range"),
	onPaths(rateLimit, unless("0"), "limit-rps limit-rpm limit-connections global-rate-limit"),
	onPaths(firewall, boolean, "enable-modsecurity enable-owasp-core-rules"),
	onPaths(firewall, anyText, "modsecurity-snippet"),
	onPaths(upstreamTLS, anyText, "proxy-ssl-secret secure-verify-ca-secret"),
	onPaths(upstreamTLS, unless("off"), "proxy-ssl-verify"),
	onPaths(redirection, anyText, "permanent-redirect temporal-redirect"),
	onPaths(customCode, anyText, "configuration-snippet"),
	onHosts(customCode, anyText, "server-snippet stream-snippet"),
	onHosts(tlsSettings, anyText, "ssl-ciphers"),
	onHosts(passthrough, boolean, "ssl-passthrough"),

	harmless(`
		affinity affinity-canary-behavior affinity-mode session-cookie-* load-balance upstream-hash-by* upstream-vhost
		canary-by-* canary-weight canary-weight-total enable-cors cors-* mirror-host mirror-request-body mirror-target
		app-root from-to-www-redirect permanent-redirect-code temporal-redirect-code preserve-trailing-slash
		relative-redirects use-port-in-redirects x-forwarded-prefix custom-headers connection-proxy-header
		custom-http-errors enable-custom-http-errors default-backend disable-proxy-intercept-errors
		client-body-buffer-size proxy-body-size proxy-buffer-size proxy-buffering proxy-buffers-number proxy-busy-buffers-size
		proxy-max-temp-file-size proxy-request-buffering proxy-connect-timeout proxy-read-timeout proxy-send-timeout
		proxy-cookie-domain proxy-cookie-path proxy-http-version proxy-next-upstream* proxy-redirect-from proxy-redirect-to
		proxy-ssl-ciphers proxy-ssl-name proxy-ssl-protocols proxy-ssl-server-name proxy-ssl-verify-depth ssl-prefer-server-ciphers
		limit-allowlist limit-whitelist limit-burst-multiplier limit-rate limit-rate-after global-rate-limit-*
		modsecurity-transaction-id fastcgi-index fastcgi-params-configmap http2-push-preload
		enable-access-log enable-rewrite-log enable-opentelemetry opentelemetry-* enable-opentracing opentracing-*`),
	// These were removed long ago or never existed, but charts still write them.
	harmless(`
		add-base-url base-url-scheme client-max-body-size proxy-max-body-size websocket-services enable-websocket
		hsts hsts-* enable-hsts enable-influxdb influxdb-* secure-backends grpc-backend upstream-fail-timeout upstream-max-fails`),
}
