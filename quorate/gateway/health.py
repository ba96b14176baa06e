"""The health check."""

from __future__ import annotations

from fastapi import APIRouter
from pydantic import BaseModel, Field

from .callers import Caller
from .models import Revision
from .routing import StrictRoute, Timeout

router = APIRouter(route_class=StrictRoute, tags=["health"])


class Health(BaseModel):
    """The response of a gateway that reaches a working cluster."""

    revision: Revision = Field(description="The store's revision.")


@router.get("/v1/health", response_description="The cluster serves requests.")
async def check_health(client: Caller, timeout: Timeout) -> Health:
    """Check that the gateway reaches a cluster that has a quorum, with a linearizable read."""
    return Health(revision=await client._revision(timeout))
