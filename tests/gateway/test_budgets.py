"""A full budget for history, as users of HTTP and S3 see it."""

import os

import pytest
import requests
from botocore.exceptions import ClientError

from lib.launcher import wait_for


def test_refusal_has_its_cause_and_remedy_in_http_and_s3(network, gateway, s3, bucket):
    wait_for(lambda: network.command("policy", "list")["shared_history_budget"], "the counting of history")
    network.command("policy", "set", f"{bucket}/", "--quota", "4000")
    for _ in range(2):
        s3.put_object(Bucket=bucket, Key="mail", Body=os.urandom(3000))

    with pytest.raises(ClientError, match=r"history budget.*coordinator file purge"):
        s3.put_object(Bucket=bucket, Key="mail", Body=os.urandom(3000))
    refused = requests.put(f"{gateway.http}/files/{bucket}/mail", data=os.urandom(3000))
    assert refused.status_code == 507
    assert "history budget" in refused.text and "coordinator file purge" in refused.text
    s3.delete_object(Bucket=bucket, Key="mail")
