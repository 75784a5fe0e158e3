# Runs after the manual's example, which has created `tasks`.
from openapi_client import *


def status_of(call):
    try:
        call()
    except ApiException as error:
        return error.status, error.data.error.code


assert tasks.submit_task("double", "order-42", SubmitTaskRequest(input=1)).duplicate
assert status_of(lambda: tasks.get_task("double", "none")) == (404, "TASK_UNKNOWN")

tasks.submit_task("double", "-", SubmitTaskRequest(delay_ms=3600000, labels={"customer": "c42"}), exact_id="a/b +ü")
assert tasks.cancel_task("double", "a/b +ü").cancelled
assert tasks.get_task("double", "a/b +ü").error.code == "TASK_CANCELLED"

value = {"list": [1, None, False, "é"]}
tasks.send_message("order", "1", "note", SendMessageRequest(value=value, start={"input": 1}))
events = tasks.follow_stream_without_preload_content("order", "1", "log")
assert any(line == b"id: 1\n" for line in events)
assert "event: end" in tasks.follow_stream("order", "1", "log", follow=False)
wrong = SendRequestRequest(id="1", value={"by": 1})
assert status_of(lambda: tasks.send_request("order", "1", "approve", wrong)) == (400, "INVALID_ARGUMENT")
assert tasks.send_request("order", "1", "approve", SendRequestRequest(id="1", value={"by": "Al"})).reply == "Al"
typed = SendRequestOrderApproveRequest(id="2", value=OrderApprove(by="Bo", deputy=OrderApprove(by="Cy")))
assert tasks.send_request_order_approve("1", typed).reply == "Cy"
assert tasks.get_task("order", "1", wait_ms=50000).result == value
assert "event: end" in tasks.follow_stream("order", "1", "log", last_event_id="1")

job = TasksApi(ApiClient(Configuration(host=url, access_token=callback_token)))
assert not job.call_back("long", "1", CallBackRequest(result=value)).duplicate
assert job.call_back("long", "1", CallBackRequest(error="late", retry=False)).duplicate
assert tasks.get_task("long", "1", wait_ms=50000).result == value
