//! Converts the health of files and of the cluster.

use zephyrfs_proto::coordinator as wire;
use zephyrfs_service::{FileHealth, ListPage, Problem, StopCheck};

use crate::convert::Convert;
use crate::response_message::ResponseMessage;
use crate::saturate::to_u32;

impl Convert<FileHealth> for wire::FileHealth {
    fn convert(file: FileHealth) -> Self {
        Self {
            file_id: file.id.into(),
            health: file.condition.as_str().to_owned(),
            chunks: to_u32(file.chunks),
            affected_chunks: to_u32(file.affected),
        }
    }
}

impl ResponseMessage<ListPage<FileHealth>> for wire::CheckFilesResponse {
    fn success(page: ListPage<FileHealth>) -> Self {
        Self {
            items: page.items.into_iter().map(Convert::convert).collect(),
            next_page_token: page.next_page_token.unwrap_or_default(),
        }
    }
}

impl ResponseMessage<StopCheck> for wire::CheckStopResponse {
    fn success(check: StopCheck) -> Self {
        Self {
            ok: check.reasons.is_empty(),
            message: check.verdict(),
            node_ids: check.nodes.into_iter().map(String::from).collect(),
            reasons: check.reasons,
            files: check.files.into_iter().map(String::from).collect(),
            complete: check.is_complete,
        }
    }
}

impl Convert<Problem> for wire::Problem {
    fn convert(Problem { kind, count, summary }: Problem) -> Self {
        Self {
            kind: kind.as_str().to_owned(),
            severity: kind.severity().as_str().to_owned(),
            count,
            summary,
            advice: kind.advice().to_owned(),
        }
    }
}
