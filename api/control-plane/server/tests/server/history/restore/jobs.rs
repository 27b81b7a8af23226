//! A restore repeats no finished work of Jobs and CronJobs, and leaves the Endpoints of a Service to their controller.

use super::*;

const JOBS: &str = "/apis/batch/v1/namespaces/default/jobs";
const CRON_JOBS: &str = "/apis/batch/v1/namespaces/default/cronjobs";

fn job_spec(completions: u8) -> Value {
    let pod = json!({"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]});
    json!({"completionMode": "Indexed", "completions": completions, "template": {"spec": pod}})
}

async fn eventually(server: &Server, path: &str, holds: impl Fn(&Value) -> bool) -> Value {
    for _ in 0..400 {
        let (_, object) = server.get(path).await;
        if holds(&object) {
            return object;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("{path} stays {:?}", server.get(path).await);
}

/// Waits until the Job has so many pods.
async fn pods(server: &Server, job: &str, count: usize) -> Vec<Value> {
    let path = format!("{PODS}?labelSelector=job-name%3D{job}");
    let has_count = |list: &Value| list["items"].as_array().unwrap().len() == count;
    let list = eventually(server, &path, has_count).await;
    list["items"].as_array().unwrap().clone()
}

async fn finish_first_index(server: &Server, job: &str) {
    let pod = pods(server, job, 1).await.remove(0);
    let path = format!(
        "{PODS}/{}/status",
        pod["metadata"]["name"].as_str().unwrap()
    );
    patch(server, &path, json!({"status": {"phase": "Succeeded"}})).await;
    let is_counted = |job: &Value| job["status"]["succeeded"] == 1;
    eventually(server, &format!("{JOBS}/{job}"), is_counted).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_jobs_repeat_no_finished_work() {
    let server = server().await;
    furnished(&server, "default").await;
    let create = async |name: &str, completions| {
        let job = json!({"metadata": {"name": name}, "spec": job_spec(completions)});
        put(&server, JOBS, job).await
    };
    let old = create("done", 1).await;
    create("late", 1).await;
    create("half", 2).await;
    finish_first_index(&server, "done").await;
    finish_first_index(&server, "half").await;
    let at = newest(&server).await;
    finish_first_index(&server, "late").await;
    for name in ["done", "late", "half"] {
        let (path, options) = (
            format!("{JOBS}/{name}"),
            json!({"propagationPolicy": "Background"}),
        );
        assert_eq!(server.json("DELETE", &path, options).await.0, 200);
        pods(&server, name, 0).await;
    }
    create("newer", 1).await;
    pods(&server, "newer", 1).await;

    let done = restore(
        &server,
        json!({"at": at.to_string(), "namespace": "default"}),
    )
    .await;
    let expected = [
        "created batch/jobs/done",
        "created batch/jobs/half",
        "created batch/jobs/late",
        "deleted batch/jobs/newer",
    ];
    assert_eq!(items(&done), expected, "{done}");
    let second = pods(&server, "half", 1).await.remove(0);
    assert_eq!(second["spec"]["hostname"], "half-1");
    pods(&server, "newer", 0).await;
    for name in ["done", "late"] {
        let (_, job) = server.get(&format!("{JOBS}/{name}")).await;
        assert_eq!(
            job["metadata"]["uid"] == old["metadata"]["uid"],
            job["metadata"]["name"] == old["metadata"]["name"]
        );
        assert_eq!(job["status"]["conditions"][1]["type"], "Complete", "{job}");
        pods(&server, name, 0).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_cron_job_does_not_serve_a_time_again() {
    let server = server().await;
    furnished(&server, "default").await;
    let spec = json!({"schedule": "@every 1s", "jobTemplate": {"spec": job_spec(1)}});
    put(
        &server,
        CRON_JOBS,
        json!({"metadata": {"name": "tick"}, "spec": spec}),
    )
    .await;
    let path = format!("{CRON_JOBS}/tick");
    let is_running = |cron_job: &Value| cron_job["status"]["active"][0]["uid"].is_string();
    let running = eventually(&server, &path, is_running).await;
    let active = &running["status"]["active"][0];
    let (_, job) = server
        .get(&format!("{JOBS}/{}", active["name"].as_str().unwrap()))
        .await;
    assert_eq!(job["metadata"]["uid"], active["uid"]);
    patch(&server, &path, json!({"spec": {"suspend": true}})).await;
    let served = server.get(&path).await.1["status"]["lastScheduleTime"].clone();
    let at = newest(&server).await;
    delete(&server, &path).await;
    eventually(&server, JOBS, |list| list["items"] == json!([])).await;

    let done = restore(
        &server,
        json!({"at": at.to_string(), "namespace": "default"}),
    )
    .await;
    assert_eq!(items(&done), ["created batch/cronjobs/tick"], "{done}");
    let (_, restored) = server.get(&path).await;
    assert_eq!(restored["status"], json!({"lastScheduleTime": served}));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_endpoints_of_a_selector_are_left_to_their_controller() {
    let server = server().await;
    furnished(&server, "default").await;
    let [services, endpoints] =
        ["services", "endpoints"].map(|kind| format!("{NAMESPACES}/default/{kind}"));
    put(&server, &services, service("old")).await;
    there(&server, &format!("{endpoints}/old")).await;
    let at = newest(&server).await;
    delete(&server, &format!("{services}/old")).await;
    gone(&server, &format!("{endpoints}/old")).await;
    put(&server, &services, service("new")).await;
    there(&server, &format!("{endpoints}/new")).await;

    let done = restore(
        &server,
        json!({"at": at.to_string(), "namespace": "default"}),
    )
    .await;
    assert_eq!(
        items(&done),
        ["created services/old", "deleted services/new"],
        "{done}"
    );
    there(&server, &format!("{endpoints}/old")).await;
    gone(&server, &format!("{endpoints}/new")).await;
}

#[tokio::test(start_paused = true)]
async fn an_undo_and_why_name_the_job_that_blocks_a_cron_job() {
    let server = server().await;
    furnished(&server, "default").await;
    let spec = json!({"schedule": "@every 5s", "suspend": true, "concurrencyPolicy": "Forbid", "jobTemplate": {"spec": job_spec(1)}});
    put(
        &server,
        CRON_JOBS,
        json!({"metadata": {"name": "backup"}, "spec": spec}),
    )
    .await;

    // No node matches the mistaken selector, so the Job never ends.
    let path = format!("{CRON_JOBS}/backup");
    let template = json!({"spec": {"nodeSelector": {"kubernetes.io/os": "linx"}}});
    let mistake = json!({"spec": {"jobTemplate": {"spec": {"template": template}}}});
    let changed = write_as(&server, "ops", &format!("PATCH {path}"), mistake).await;
    patch(&server, &path, json!({"spec": {"suspend": false}})).await;
    let jobs = listed(&server, JOBS, |jobs| jobs.len() == 1).await;
    let job = jobs[0]["metadata"]["name"].as_str().unwrap();
    pods(&server, job, 1).await;

    let request = json!({"undo": {"user": "ops", "since": changed["metadata"]["resourceVersion"]}});
    let done = restore(&server, request.clone()).await;
    let [stale] = &notes(&done["stalePods"])[..] else {
        panic!("{done}");
    };
    let cure = format!("kubectl delete job -n default {job}");
    assert!(
        stale.starts_with(&format!("batch/jobs/default/{job}:")),
        "{stale}"
    );
    assert!(stale.ends_with(&cure), "{stale}");
    let (_, why) = server
        .get("/reckon/v1/why?resource=batch/cronjobs&namespace=default&name=backup&diagnose=true")
        .await;
    assert!(why.to_string().contains(&cure), "{why}");

    let options = json!({"propagationPolicy": "Background"});
    write_as(&server, "root", &format!("DELETE {JOBS}/{job}"), options).await;
    pods(&server, job, 0).await;
    let again = restore(&server, request).await;
    assert_eq!(
        (&again["items"], &again["stalePods"]),
        (&json!([]), &Value::Null)
    );
}
