// Uses the gateway through types generated from its OpenAPI document. The argument is the gateway's URL.
import createClient from "openapi-fetch";
import type { components, paths } from "./quorate.js";

declare const process: { argv: string[] };

const { GET, POST, PUT, DELETE } = createClient<paths>({ baseUrl: process.argv[2] });

function unwrap<T>(result: { data?: T; error?: components["schemas"]["ProblemDetails"] }): T {
  if (result.error) throw new Error(result.error.detail);
  return result.data as T;
}

const submitted: number = unwrap(await POST("/v1/call/submit", { body: { id: "wash", program: "WOOL" } }));
unwrap(await POST("/v1/call/add", { body: { id: "wash", item: { name: "bag", contents: [{ name: "sock" }] } } }));
const job = unwrap(await POST("/v1/call/job", { body: { id: "wash" } }));
const program: "WOOL" | "COTTON" | undefined = job?.program;
const inner: string | undefined = job?.items[0].contents?.[0].name;
const count: number = unwrap(await POST("/v1/call/count"));
const { error } = await POST("/v1/call/add", { body: { id: "dry", item: { name: "hat" } } });

const params = { path: { key: "café/a b?" } };
unwrap(await PUT("/v1/kv/{key}", { params, body: "hello", bodySerializer: (value) => value }));
const value = unwrap(await GET("/v1/kv/{key}", { params, parseAs: "text" }));
const { results } = unwrap(await POST("/v1/txn", { body: { then: [{ op: "get", key: params.path.key }] } }));

const { id: lease } = unwrap(await POST("/v1/leases", { body: { ttl: 3600 } }));
const lock = { path: { name: "nightly" } };
const { token } = unwrap(await POST("/v1/locks/{name}", { params: lock, body: { lease } }));
const released = await DELETE("/v1/locks/{name}", { params: { ...lock, query: { lease, token } } });

console.log(
  JSON.stringify({
    calls: [submitted, program, inner, count],
    refusal: [error?.status, error?.effect, error?.detail],
    values: [value, results[0].op === "get" && results[0].item?.value],
    released: released.response.status,
  }),
);
