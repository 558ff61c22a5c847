package ingress

import "slices"

// controllers lists the ingress controllers whose annotations are known. An annotation that a table lacks
// counts as a protection, so a row for a protection only improves the finding or widens the scope.
var controllers = []controller{
	{"ingress-nginx", []string{"nginx.ingress.kubernetes.io/"}, nginxTable},
	{"Higress", []string{"higress.io/", "mse.ingress.kubernetes.io/"}, newTable(slices.Concat(nginxRows, []row{
		harmless("timeout request-header-control-* response-header-control-* warmup destination ignore-path-case"),
	})...)},
	// Early versions of ingress-nginx, HAProxy, Traefik, Contour and GKE share this prefix.
	{"another controller", []string{"ingress.kubernetes.io/"}, newTable(slices.Concat(haproxyRows, nginxRows, []row{
		is(informs, anyText, "backends forwarding-rule https-forwarding-rule target-proxy https-target-proxy url-map redirect-url-map ssl-cert static-ip"),
		is(setsProtocol, backendProtocol, "protocol"),
	})...)},
	{"NGINX Ingress Controller", []string{"nginx.org/", "nginx.com/", "appprotect.f5.com/", "appprotectdos.f5.com/"}, newTable(
		is(redirects, boolean, "redirect-to-https"),
		is(redirectsWithTLS, unlessFalse, "ssl-redirect"),
		is(makesRegex, anyText, "path-regex"),
		// The master of mergeable Ingresses passes its settings on to the others of its hostname.
		onHosts(authentication, anyText, "basic-auth-* jwt-*"),
		onHosts(rateLimit, anyText, "limit-req-*"),
		onHosts(firewall, anyText, "app-protect-*"),
		onHosts(customCode, anyText, "server-snippets location-snippets policies"),
		onPaths(upstreamTLS, anyText, "ssl-services"),
		harmless(`
			client-max-body-size client-body-buffer-size proxy-connect-timeout proxy-read-timeout proxy-send-timeout proxy-buffer*
			proxy-max-temp-file-size proxy-hide-headers proxy-pass-headers proxy-set-headers server-tokens hsts hsts-* rewrites
			websocket-services grpc-services lb-method keepalive max-fails max-conns fail-timeout upstream-zone-size use-cluster-ip
			mergeable-ingress-type sticky-cookie-services health-checks* slow-start`),
	)},
	{"Traefik", []string{"traefik.ingress.kubernetes.io/"}, newTable(
		is(redirects, boolean, "router.tls"),
		is(makesRegex, unless("path", "pathprefix"), "router.pathmatcher"),
		is(setsProtocol, backendProtocol, "service.serversscheme"),
		onPaths(privateNetwork, unlessListed("web"), "router.entrypoints"),
		onPaths(customCode, anyText, "router.middlewares"),
		onHosts(tlsSettings, anyText, "router.tls.options"),
		onPaths(upstreamTLS, anyText, "service.serverstransport"),
		harmless(`
			router.priority router.rulesyntax router.observability.* router.tls.certresolver router.tls.domains.*
			service.sticky.* service.passhostheader service.nativelb service.nodeportlb`),
	)},
	{"HAProxy", []string{"haproxy.org/", "haproxy.com/", "haproxy-ingress.github.io/"}, newTable(haproxyRows...)},
	{"OpenShift's router", []string{"haproxy.router.openshift.io/", "router.openshift.io/", "route.openshift.io/"}, newTable(
		onPaths(addressList, anyText, "ip_whitelist ip_allowlist"),
		onPaths(rateLimit, anyText, "rate-limit-connections*"),
		onHosts(passthrough, unless("edge"), "termination"),
		harmless("balance timeout timeout-tunnel disable_cookies cookie_name cookie-same-site hsts_header rewrite-target set-forwarded-headers"),
	)},
	{"Contour", []string{"projectcontour.io/", "contour.heptio.com/"}, newTable(
		onHosts(tlsSettings, unless("1.2"), "tls-minimum-protocol-version"),
		harmless("ingress.class num-retries per-try-timeout response-timeout request-timeout retry-on websocket-routes tls-cert-namespace"),
	)},
	{"AWS Load Balancer Controller", []string{"alb.ingress.kubernetes.io/"}, newTable(
		is(redirects, anyText, "ssl-redirect"),
		is(redirects, unlessListed("http"), "listen-ports"),
		is(setsProtocol, backendProtocol, "backend-protocol"),
		onPaths(authentication, unless("none"), "auth-type"),
		onPaths(authentication, anyText, "auth-* jwt-validation"),
		onPaths(customCode, anyText, "conditions.* actions.*"),
		// These belong to the load balancer, which the Ingresses of a group share.
		onHosts(privateNetwork, unless("internet-facing"), "scheme"),
		onHosts(addressList, allowList, "inbound-cidrs"),
		onHosts(addressList, anyText, "security-groups security-group-prefix-lists"),
		onHosts(firewall, unless("none", "false"), "waf-acl-id wafv2-acl-* shield-advanced-protection"),
		onHosts(clientCertificates, anyText, "mutual-authentication"),
		onHosts(tlsSettings, anyText, "ssl-policy"),
		harmless(`
			group.name group.order load-balancer-name load-balancer-attributes tags subnets ip-address-type certificate-arn
			target-type target-group-attributes target-node-labels backend-protocol-version manage-backend-security-group-rules
			healthcheck-* healthy-threshold-count unhealthy-threshold-count success-codes`),
	)},
	{"GKE Ingress", []string{"networking.gke.io/", "ingress.gcp.kubernetes.io/", "kubernetes.io/ingress."}, newTable(
		is(redirects, unless("true"), "allow-http"),
		onHosts(tlsSettings, anyText, "v1beta1.FrontendConfig"),
		harmless("managed-certificates pre-shared-cert global-static-ip-name regional-static-ip-name suppress-firewall-xpn-error"),
	)},
	{"Azure Application Gateway", []string{"appgw.ingress.kubernetes.io/"}, newTable(
		is(redirects, boolean, "ssl-redirect"),
		is(setsProtocol, backendProtocol, "backend-protocol"),
		onHosts(privateNetwork, boolean, "use-private-ip"),
		onPaths(firewall, anyText, "waf-policy-for-path"),
		harmless(`
			backend-path-prefix backend-hostname connection-draining* cookie-based-affinity* request-timeout health-probe-*
			appgw-ssl-certificate override-frontend-port hostname-extension rule-priority`),
	)},
	{"Kong", []string{"konghq.com/", "configuration.konghq.com", "plugins.konghq.com"}, newTable(
		is(redirects, unlessListed("http", "grpc", "ws"), "protocols"),
		onPaths(customCode, anyText, "plugins methods headers.* snis override"),
		harmless(`
			strip-path preserve-host https-redirect-status-code regex-priority regex-prefix path-handling request-buffering
			response-buffering host-aliases rewrite tags`),
	)},
	{"Cilium", []string{"ingress.cilium.io/"}, newTable(
		is(redirects, unless("disabled", "false"), "force-https"),
		onHosts(passthrough, unless("disabled", "false"), "tls-passthrough"),
		harmless("loadbalancer-mode service-type insecure-node-port secure-node-port host-listener-port request-timeout"),
	)},
	{"APISIX", []string{"k8s.apisix.apache.org/"}, newTable(
		is(redirects, boolean, "http-to-https"),
		is(makesRegex, boolean, "use-regex"),
		is(setsProtocol, backendProtocol, "upstream-scheme"),
		onPaths(addressList, allowList, "allowlist-source-range"),
		onPaths(addressList, anyText, "blocklist-source-range"),
		onPaths(authentication, anyText, "auth-*"),
		harmless("enable-cors cors-* enable-websocket rewrite-target* upstream-retries upstream-connect-timeout upstream-read-timeout upstream-send-timeout"),
	)},
	{"Voyager", []string{"ingress.appscode.com/"}, newTable(
		is(redirectsWithTLS, unlessFalse, "ssl-redirect"),
		is(redirects, boolean, "force-ssl-redirect"),
		onHosts(authentication, anyText, "auth-*"),
		onHosts(addressList, allowList, "whitelist-source-range"),
		harmless("replicas stats stats-port default-timeout enable-cors cors-* hsts hsts-* keep-source-ip rewrite-target"),
	)},
	{"Skipper", []string{"zalando.org/"}, newTable(
		onPaths(customCode, anyText, "skipper-filter skipper-predicate"),
		onHosts(customCode, anyText, "skipper-routes"),
		harmless("backend-weights skipper-loadbalancer"),
	)},
	{"ngrok", []string{"k8s.ngrok.com/", "ngrok.com/"}, newTable(
		onHosts(customCode, anyText, "modules traffic-policy"),
		harmless("description metadata mapping-strategy pooling-enabled"),
	)},
	{"Pomerium", []string{"ingress.pomerium.io/"}, newTable(
		onPaths(authentication, anyText, "policy allowed_* allow_any_authenticated_user"),
		onPaths(authentication, unless("true"), "allow_public_unauthenticated_access"),
		harmless("timeout idle_timeout allow_websockets allow_spdy preserve_host_header host_rewrite* prefix_rewrite lb_*"),
	)},
	{"Tailscale", []string{"tailscale.com/"}, newTable(
		onHosts(privateNetwork, unless("true"), "funnel"),
	)},
}

// haproxyRows has the annotations of HAProxy's own controller, and of HAProxy Ingress.
var haproxyRows = []row{
	is(redirects, boolean, "ssl-redirect"),
	is(makesRegex, unless("begin", "exact", "prefix"), "path-type"),
	is(addsAliases, anyText, "server-alias"),
	is(setsProtocol, backendProtocol, "backend-protocol"),
	onPaths(authentication, anyText, "auth-* oauth*"),
	onHosts(clientCertificates, anyText, "auth-tls-* client-ca"),
	onPaths(addressList, allowList, "allow-list whitelist allowlist-source-range whitelist-source-range"),
	onPaths(addressList, anyText, "deny-list blacklist denylist-source-range"),
	onPaths(rateLimit, anyText, "rate-limit-* limit-rps limit-connections"),
	onPaths(firewall, anyText, "waf"),
	onPaths(customCode, anyText, "backend-config-snippet config-backend"),
	onHosts(passthrough, boolean, "ssl-passthrough"),
	harmless(`
		load-balance balance-algorithm cookie-persistence* affinity session-cookie-* timeout-* check check-* health-check-* cors-*
		forwarded-for forwardfor set-host path-rewrite rewrite-target app-root hsts hsts-* proxy-body-size ssl-redirect-code ssl-redirect-port`),
}
