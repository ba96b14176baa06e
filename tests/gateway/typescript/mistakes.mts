// The compiler must reject exactly the lines that end with "wrong".
import createClient from "openapi-fetch";
import type { paths } from "./quorate.js";

const { POST } = createClient<paths>();

await POST("/v1/call/submit", { body: { id: "wash" } });
await POST("/v1/call/submit", { body: { id: 7 } }); // wrong
await POST("/v1/call/submit", { body: {} }); // wrong
await POST("/v1/call/submit", { body: { id: "wash", program: "SILK" } }); // wrong
await POST("/v1/call/add", { body: { id: "wash", item: { name: "bag", contents: [{ name: 7 }] } } }); // wrong
await POST("/v1/call/iron", { body: {} }); // wrong
await POST("/v1/leases", { body: { ttl: "long" } }); // wrong
const count: string | undefined = (await POST("/v1/call/count")).data; // wrong
