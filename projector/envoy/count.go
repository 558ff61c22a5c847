package envoy

import (
	"slices"
	"strconv"
	"strings"
	"time"

	accesslogv3 "github.com/envoyproxy/go-control-plane/envoy/config/accesslog/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	statsv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/access_loggers/stats/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// Envoy counts the answers to clients by route, with access loggers that write counters in place of lines. A counter
// is named AnswersPrefix + CLASS + "." + ROUTE, and exists only while it is used. See ADR 29.

// AnswersPrefix begins the names of the counters that ParseAnswers reads.
const AnswersPrefix = countScope + "." + countName + "." + countTag + "."

// The parts of AnswersPrefix. They are short because they are in every chain, and are copied for every request.
const countScope, countName, countTag = "chancery", "rq", "of"

const (
	// EvictionInterval is the least time for which Envoy keeps a counter of answers that does not grow. It keeps none
	// for more than twice as long. In between, the counter is marked as unused.
	EvictionInterval = 5 * time.Minute
	// maxCounters bounds the counters of answers. A route usually has one to three, and at most 27.
	maxCounters = 250_000
)

// The first letters of the classes.
const (
	httpClass = "h" // followed by the first digit of the status, or by nothing if there was no answer
	grpcClass = "g" // followed by the status of a call that failed, which was also counted by its HTTP status
	tcpClass  = "t" // followed by Envoy's response flags
)

// counter returns an access logger that adds one to the counter with the name that a format gives.
func counter(format string, filter *accesslogv3.AccessLogFilter) *accesslogv3.AccessLog {
	config := &statsv3.Config{
		StatsScope: &typev3.Scope{Prefix: countScope, SharingName: countName, EnableEviction: true, MaxCounters: wrapperspb.UInt32(maxCounters)},
		Counters: []*statsv3.Config_Counter{{
			Stat:       &statsv3.Config_Stat{Name: countName, Tags: []*statsv3.Config_Tag{{Name: countTag, ValueFormat: format}}},
			ValueFixed: wrapperspb.UInt64(1),
		}},
	}
	return &accesslogv3.AccessLog{Name: countName, Filter: filter, ConfigType: &accesslogv3.AccessLog_TypedConfig{TypedConfig: packOwn(config)}}
}

// countRequests returns the access loggers that count the answers of an HTTP chain. They are the same for all chains.
func countRequests() []*accesslogv3.AccessLog {
	isGRPC := &accesslogv3.HeaderFilter{Header: &routev3.HeaderMatcher{
		Name: "content-type", HeaderMatchSpecifier: &routev3.HeaderMatcher_StringMatch{
			StringMatch: &matcherv3.StringMatcher{MatchPattern: &matcherv3.StringMatcher_Prefix{Prefix: "application/grpc"}},
		},
	}}
	// The statuses are listed, so that a backend cannot make counters by inventing others.
	failed := &accesslogv3.GrpcStatusFilter{}
	for s := accesslogv3.GrpcStatusFilter_CANCELED; s <= accesslogv3.GrpcStatusFilter_UNAUTHENTICATED; s++ {
		failed.Statuses = append(failed.Statuses, s)
	}
	answered := &accesslogv3.StatusCodeFilter{Comparison: &accesslogv3.ComparisonFilter{
		Op: accesslogv3.ComparisonFilter_EQ, Value: &corev3.RuntimeUInt32{DefaultValue: 200},
	}}
	failedCall := &accesslogv3.AccessLogFilter{FilterSpecifier: &accesslogv3.AccessLogFilter_AndFilter{AndFilter: &accesslogv3.AndFilter{
		Filters: []*accesslogv3.AccessLogFilter{
			{FilterSpecifier: &accesslogv3.AccessLogFilter_HeaderFilter{HeaderFilter: isGRPC}},
			{FilterSpecifier: &accesslogv3.AccessLogFilter_GrpcStatusFilter{GrpcStatusFilter: failed}},
			{FilterSpecifier: &accesslogv3.AccessLogFilter_StatusCodeFilter{StatusCodeFilter: answered}},
		},
	}}}
	return []*accesslogv3.AccessLog{
		counter(httpClass+"%RESP(:STATUS):1%.%ROUTE_NAME%", notProbes()),
		counter(grpcClass+"%GRPC_STATUS_NUMBER%.%ROUTE_NAME%", failedCall),
	}
}

// countConnections returns the access logger that counts the connections of a TCP chain, when they end.
func countConnections() *accesslogv3.AccessLog {
	return counter(tcpClass+"%RESPONSE_FLAGS%."+TCPCounter("%FILTER_CHAIN_NAME%"), nil)
}

// TCPCounter returns the name under which Envoy counts the connections of a TCP chain. No route has such a name.
func TCPCounter(chain string) string { return "_tcp/" + chain }

// UDPCounter returns the name that stands for the route of a UDP listener. Envoy counts nothing under it.
func UDPCounter(listener string) string { return "_udp/" + listener }

// Answers says what one of Envoy's counters counts.
type Answers struct {
	// Route is the name of a route, or a TCPCounter. It is "" for requests that had no route.
	Route string
	// Again means that another counter of the route has the same requests, as successes.
	Again bool
	// ClientError is set for a 4xx, and ServerError for a 5xx, a request without an answer, and a connection that
	// reached no upstream. A gRPC status counts as the HTTP status that it corresponds to.
	ClientError, ServerError bool
}

// ParseAnswers parses the name of a statistic. ok is false if it is not a counter of answers.
func ParseAnswers(name string) (a Answers, ok bool) {
	rest, ok := strings.CutPrefix(name, AnswersPrefix)
	if !ok || rest == "" {
		return a, false
	}
	detail, route, _ := strings.Cut(rest[1:], ".")
	a.Route = route
	switch rest[:1] {
	case httpClass:
		a.ClientError, a.ServerError = detail == "4", detail == "" || detail >= "5"
	case grpcClass:
		a.Again, a.ServerError = true, isServerStatus(detail)
		a.ClientError = !a.ServerError
	case tcpClass:
		for flag := range strings.SplitSeq(detail, ",") {
			// No healthy upstream, connection failure, overflow, attempts exhausted, no cluster.
			a.ServerError = a.ServerError || slices.Contains([]string{"UH", "UF", "UO", "URX", "NC"}, flag)
		}
	default:
		return a, false
	}
	return a, true
}

// isServerStatus reports whether the number of a gRPC status corresponds to a 5xx.
func isServerStatus(number string) bool {
	n, _ := strconv.ParseInt(number, 10, 32)
	return slices.Contains([]accesslogv3.GrpcStatusFilter_Status{
		accesslogv3.GrpcStatusFilter_UNKNOWN, accesslogv3.GrpcStatusFilter_DEADLINE_EXCEEDED, accesslogv3.GrpcStatusFilter_UNIMPLEMENTED,
		accesslogv3.GrpcStatusFilter_INTERNAL, accesslogv3.GrpcStatusFilter_UNAVAILABLE, accesslogv3.GrpcStatusFilter_DATA_LOSS,
	}, accesslogv3.GrpcStatusFilter_Status(n))
}
