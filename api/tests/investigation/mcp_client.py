"""Investigates the outage that `automation` has staged, with the official MCP client: mcp_client.py RECKON EARLIER-REVISION."""

import asyncio
import base64
import os
import re
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

from mcp import ClientSession, StdioServerParameters, stdio_client  # type: ignore[import-not-found]

SECRETS = [form for value in ("hunter2", "swordfish") for form in (value, base64.b64encode(value.encode()).decode())]


@asynccontextmanager
async def tools(*flags: str) -> AsyncIterator[Callable[..., Awaitable[re.Match[str]]]]:
    server = StdioServerParameters(command=sys.argv[1], args=["mcp", "--kubeconfig", os.environ["KUBECONFIG"], *flags])
    async with stdio_client(server) as streams, ClientSession(*streams) as session:
        await session.initialize()
        listed = (await session.list_tools()).model_dump(by_alias=True)["tools"]
        assert [tool["name"] for tool in listed if tool["annotations"]["readOnlyHint"]] == ["why", "history", "diff", "blame", "get", "logs", "plan", "undo_dry_run"]

        async def call(tool: str, expected: str, fails: bool = False, **arguments: object) -> re.Match[str]:
            result = (await session.call_tool(tool, {"namespace": "shop"} | arguments)).model_dump(by_alias=True)
            text = result["content"][0]["text"]
            found = re.search(expected, text, re.DOTALL)
            assert found and result["isError"] == fails and not any(value in text for value in SECRETS), f"{tool} {arguments}: {text}"
            return found

        yield call


async def main() -> None:
    earlier = sys.argv[2]
    async with tools() as call:
        cause = await call("why", r"Cause: +revision (\d+) [^,]*, admin as culprit")
        await call("undo_dry_run", "wob → web", revision=int(cause[1]))
        await call("get", "app: wob", object="service/web")
        await call("get", "app: web", object="service/web", at=earlier)
        await call("plan", "does not exist", delete="secret/web")
        await call("plan", "would be refused", manifests="apiVersion: v1\nkind: ResourceQuota\nmetadata: {name: none}\nspec: {hard: {pods: 0}}")
        await call("get", "password", object="secret/web", at=earlier)
        await call("get", r"^NAME +TYPE +DATA.*\nweb +Opaque", object="secrets", at=earlier)
        await call("logs", "not found", True, pod="none")
        for secret in ("secret/web", "secrets"):
            await call("history", r"rotator.*password[\s\S]*Searched: changes", object=secret)
            await call("diff", "password", object=secret, **{"from": earlier})
        await call("blame", "password", object="secret/web")
        await call("why", "rotator.*password", object="deployment/web")
        await call("undo_dry_run", "password", user="rotator", since=earlier)
        await call("history", "no parameter", True, show_secrets=True)
        await call("history", "unknown resource", True, object="--show-secrets")
        await call("plan", "can quote Secrets", True, manifests="kind: ValidatingAdmissionPolicy")
    async with tools("--as", "stranger") as call:
        await call("why", "stranger.* cannot list", True)


asyncio.run(main())
