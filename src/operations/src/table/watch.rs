//! Operation that sends changes as server-sent events.

use zephyrfs_proto::rest::EventForm;

routes! {
    /// Watch for changes, as server-sent events
    ///
    /// The event name is the kind of the change, and the data is JSON. The `id` of an event is the position from which to
    /// resume after it. It reaches an index only when all changes of that index have been sent. From time to time, the `id`
    /// is also sent without an event. If the coordinator ends the stream, the last event is named `error` and contains the
    /// reason and how to continue.
    ///
    /// A request with `Last-Event-ID` gets 200 and an event named `reset` instead of 410 and 503, because browsers do not
    /// connect again after an error. Read the current state again after this event.
    Watch {
        route: get "/api/v1/watch",
        tag: "changes",
        permission: Read,
        flags: [Stream],
        retry: ReadOnly,
        query: [
            "after": Option<u64> [minimum = 0, maximum = 9_223_372_036_854_775_807_u64] = "Send changes after this index, usually the `X-Applied-Index` of an earlier response. It can be in the future.\n\
                Default: changes from now on.",
            "kinds": Option<Vec<ChangeKindWord>> [explode = false, min_items = 1] = "Send only changes of these kinds. Default: all.",
            "id": Option<Vec<Id>> [explode = true] = "Send only changes of the nodes, files, chunks and tasks with these ids, and of the tasks of these nodes and\n\
                chunks. Can be repeated.",
        ],
        shared: [ResumeParams],
        response: 200 EventForm [content_type = "text/event-stream"] = "Stream of events, until the client or the coordinator ends it",
        errors: [410 ErrorBody = "The changes after this index are no longer available. The details contain the oldest index from which to watch."],
    }
}
